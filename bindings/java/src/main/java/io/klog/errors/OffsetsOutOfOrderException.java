package io.klog.errors;

import io.klog.KlogException;

/** The offsets of a follower append do not follow those of the log. */
public class OffsetsOutOfOrderException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public OffsetsOutOfOrderException(Details details) {
        super(details);
    }
}
