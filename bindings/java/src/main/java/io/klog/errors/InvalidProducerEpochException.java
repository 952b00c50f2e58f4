package io.klog.errors;

import io.klog.KlogException;

/** A producer epoch is below the current one. */
public class InvalidProducerEpochException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public InvalidProducerEpochException(Details details) {
        super(details);
    }
}
