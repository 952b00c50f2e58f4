package io.klog.errors;

import io.klog.KlogException;

/** Message format 0 or 1 where 2 is required. */
public class UnsupportedForMessageFormatException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public UnsupportedForMessageFormatException(Details details) {
        super(details);
    }
}
