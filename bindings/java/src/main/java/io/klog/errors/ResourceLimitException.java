package io.klog.errors;

import io.klog.KlogException;

/** Out of memory, or a resource limit was reached. */
public class ResourceLimitException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public ResourceLimitException(Details details) {
        super(details);
    }
}
