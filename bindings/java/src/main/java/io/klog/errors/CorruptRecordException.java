package io.klog.errors;

import io.klog.KlogException;

/** An appended or stored batch is corrupt: its checksum, size or magic byte is invalid. */
public class CorruptRecordException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public CorruptRecordException(Details details) {
        super(details);
    }
}
