package io.klog.errors;

import io.klog.KlogException;

/** The producer's transaction is in a state that does not allow this. */
public class InvalidTxnStateException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public InvalidTxnStateException(Details details) {
        super(details);
    }
}
