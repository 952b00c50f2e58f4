package io.klog.errors;

import io.klog.KlogException;

/** A write of a store was submitted, and may or may not be stored. */
public class OutcomeUnknownException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public OutcomeUnknownException(Details details) {
        super(details);
    }
}
