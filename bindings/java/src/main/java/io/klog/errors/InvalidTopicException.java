package io.klog.errors;

import io.klog.KlogException;

/** A topic name, partition or topic id is invalid or conflicts with an existing log. */
public class InvalidTopicException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public InvalidTopicException(Details details) {
        super(details);
    }
}
