package io.klog.errors;

import io.klog.KlogException;

/** The compression codec is unknown or not allowed here. */
public class UnsupportedCompressionTypeException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public UnsupportedCompressionTypeException(Details details) {
        super(details);
    }
}
