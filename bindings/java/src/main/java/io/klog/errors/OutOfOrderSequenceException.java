package io.klog.errors;

import io.klog.KlogException;

/** A producer's sequence number does not follow its last one. */
public class OutOfOrderSequenceException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public OutOfOrderSequenceException(Details details) {
        super(details);
    }
}
