package io.klog.errors;

import io.klog.KlogException;

/** A batch is larger than {@code max.message.bytes}. */
public class RecordTooLargeException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public RecordTooLargeException(Details details) {
        super(details);
    }
}
