package io.klog.errors;

import io.klog.KlogException;

/** An I/O error; see {@link #errno()} and {@link #path()}. */
public class KafkaStorageException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public KafkaStorageException(Details details) {
        super(details);
    }
}
