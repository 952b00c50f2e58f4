package io.klog.errors;

import io.klog.KlogException;

/** A key is not at the expected offset. {@link #offset()} is its offset, or -1 if it is absent. */
public class KeyMismatchException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public KeyMismatchException(Details details) {
        super(details);
    }
}
