package io.klog.errors;

import io.klog.KlogException;

/** The object is in use by another call. */
public class KlogBusyException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public KlogBusyException(Details details) {
        super(details);
    }
}
