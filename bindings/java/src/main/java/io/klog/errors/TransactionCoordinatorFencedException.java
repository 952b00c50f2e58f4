package io.klog.errors;

import io.klog.KlogException;

/** A transaction marker is of an older coordinator. */
public class TransactionCoordinatorFencedException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public TransactionCoordinatorFencedException(Details details) {
        super(details);
    }
}
