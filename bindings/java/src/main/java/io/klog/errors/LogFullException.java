package io.klog.errors;

import io.klog.KlogException;

/** A size limit refused the append. It can succeed later: see {@link io.klog.KlogLog#awaitSpace}. */
public class LogFullException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public LogFullException(Details details) {
        super(details);
    }
}
