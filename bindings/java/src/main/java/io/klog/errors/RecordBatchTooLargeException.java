package io.klog.errors;

import io.klog.KlogException;

/** An append is larger than a segment. */
public class RecordBatchTooLargeException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public RecordBatchTooLargeException(Details details) {
        super(details);
    }
}
