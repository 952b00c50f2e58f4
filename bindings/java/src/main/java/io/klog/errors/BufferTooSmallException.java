package io.klog.errors;

import io.klog.KlogException;

/** The first batch does not fit in the buffer; see {@link #bytesNeeded()}. */
public class BufferTooSmallException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public BufferTooSmallException(Details details) {
        super(details);
    }

    /**
     * How many bytes the buffer must hold.
     *
     * @return the bytes that must fit
     */
    public long bytesNeeded() {
        return position();
    }
}
