package io.klog.errors;

import io.klog.KlogException;

/** Records are invalid; {@link #recordErrors()} lists them. */
public class InvalidRecordException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public InvalidRecordException(Details details) {
        super(details);
    }
}
