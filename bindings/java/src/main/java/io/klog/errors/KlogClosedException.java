package io.klog.errors;

import io.klog.KlogException;

/** The object, or what it belongs to, is closed. */
public class KlogClosedException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public KlogClosedException(Details details) {
        super(details);
    }
}
