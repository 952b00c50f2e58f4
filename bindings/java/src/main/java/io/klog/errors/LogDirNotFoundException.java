package io.klog.errors;

import io.klog.KlogException;

/** A log directory does not exist or is not one. */
public class LogDirNotFoundException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public LogDirNotFoundException(Details details) {
        super(details);
    }
}
