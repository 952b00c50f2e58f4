package io.klog.errors;

import io.klog.KlogException;

/** The record is finished, or its subscription no longer holds it. */
public class NotHeldException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public NotHeldException(Details details) {
        super(details);
    }
}
