package io.klog.errors;

import io.klog.KlogException;

/** A configuration key is unknown, or its value is refused. */
public class InvalidConfigurationException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public InvalidConfigurationException(Details details) {
        super(details);
    }
}
