package io.klog.errors;

import io.klog.KlogException;

/** A timestamp is outside the bounds that the topic allows. */
public class InvalidTimestampException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public InvalidTimestampException(Details details) {
        super(details);
    }
}
