package io.klog.errors;

import io.klog.KlogException;

/** The {@link io.klog.CancelToken} of the call was fired. */
public class KlogCancelledException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public KlogCancelledException(Details details) {
        super(details);
    }
}
