package io.klog.errors;

import io.klog.KlogException;

/** An offset is below the log start offset or beyond the log end offset. */
public class OffsetOutOfRangeException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public OffsetOutOfRangeException(Details details) {
        super(details);
    }
}
