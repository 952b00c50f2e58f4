package io.klog.errors;

import io.klog.KlogException;

/** The log end offset is not the expected one; {@link #offset()} is the actual value. */
public class LogEndMismatchException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public LogEndMismatchException(Details details) {
        super(details);
    }
}
