package io.klog.errors;

import io.klog.KlogException;

/** An argument is invalid or out of range. */
public class InvalidArgumentException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public InvalidArgumentException(Details details) {
        super(details);
    }
}
