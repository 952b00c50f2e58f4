package io.klog;

/** A log offset that can be waited for. */
public enum OffsetKind {
    /** The log end offset. */
    LOG_END(0),
    /** The high watermark. */
    HIGH_WATERMARK(1),
    /** The last stable offset. */
    LAST_STABLE(2),
    /** The recovery point. Records below it survive power loss. */
    DURABLE(3),
    /** The offset at which a cursor with {@link Isolation#DECIDED} stops. */
    DECIDED(5);

    private final int code;

    OffsetKind(int code) {
        this.code = code;
    }

    /** As in klog.h. */
    int code() {
        return code;
    }

    /** The end at which a read of encoded batches with this isolation stops. */
    static OffsetKind of(Isolation isolation) {
        switch (isolation) {
            case READ_UNCOMMITTED:
                return HIGH_WATERMARK;
            case READ_COMMITTED:
                return LAST_STABLE;
            default:
                return LOG_END;
        }
    }
}
