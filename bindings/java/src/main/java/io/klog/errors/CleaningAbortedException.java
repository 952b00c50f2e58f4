package io.klog.errors;

import io.klog.KlogException;

/** A cleaner pass was aborted, or compaction is paused. */
public class CleaningAbortedException extends KlogException {
    private static final long serialVersionUID = 1L;

    /**
     * Creates the exception; called by klog.
     *
     * @param details the details of the error
     */
    public CleaningAbortedException(Details details) {
        super(details);
    }
}
