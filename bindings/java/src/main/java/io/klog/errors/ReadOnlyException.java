package io.klog.errors;

import io.klog.KlogException;

/** The manager is read-only. */
public class ReadOnlyException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public ReadOnlyException(Details details) {
        super(details);
    }
}
