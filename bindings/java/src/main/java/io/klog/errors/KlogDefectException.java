package io.klog.errors;

import io.klog.KlogException;

/** A bug in klog. Close the manager; the next open runs recovery. */
public class KlogDefectException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public KlogDefectException(Details details) {
        super(details);
    }
}
