package io.klog.errors;

import io.klog.KlogException;

/** Another process or manager owns the directory. */
public class LogDirLockedException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public LogDirLockedException(Details details) {
        super(details);
    }
}
