package io.klog;

/** Limits how far a reader can read. */
public enum Isolation {
    /** Up to the log end offset. */
    LOG_END(0),
    /** Up to the high watermark. */
    READ_UNCOMMITTED(1),
    /** Up to the last stable offset, without aborted records. */
    READ_COMMITTED(2);

    private final int code;

    Isolation(int code) {
        this.code = code;
    }

    /** As in klog.h. */
    int code() {
        return code;
    }
}
