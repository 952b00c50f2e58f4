package io.klog.errors;

import io.klog.KlogException;

/** The timeout expired. */
public class KlogTimeoutException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public KlogTimeoutException(Details details) {
        super(details);
    }
}
