package io.klog.errors;

import io.klog.KlogException;

/** A leader epoch is not the log's latest. */
public class FencedLeaderEpochException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public FencedLeaderEpochException(Details details) {
        super(details);
    }
}
