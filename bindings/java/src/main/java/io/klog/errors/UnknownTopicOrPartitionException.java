package io.klog.errors;

import io.klog.KlogException;

/** There is no such log, or it was deleted. */
public class UnknownTopicOrPartitionException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public UnknownTopicOrPartitionException(Details details) {
        super(details);
    }
}
