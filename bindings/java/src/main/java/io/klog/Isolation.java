package io.klog;

/** Limits how far a reader can read. */
public enum Isolation {
    /** Up to the log end offset, with the records of open and aborted transactions. */
    LOG_END(3),
    /** Up to the high watermark. */
    READ_UNCOMMITTED(1),
    /** Up to the last stable offset, without aborted records. */
    READ_COMMITTED(2),
    /**
     * The default: up to the first open transaction, without aborted records. If that transaction stops a cursor or a get before the
     * log end, a call that does not wait fails with {@link Status#WOULD_BLOCK}. For encoded batches this is {@link #LOG_END}.
     */
    DECIDED(0);

    private final int code;

    Isolation(int code) {
        this.code = code;
    }

    /** As in klog.h. */
    int code() {
        return code;
    }
}
