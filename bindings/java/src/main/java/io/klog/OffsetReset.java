package io.klog;

/** Where a group starts if it has no committed offset, or retention has deleted it. */
public enum OffsetReset {
    /** At {@link Cursor#FROM_EARLIEST}. */
    EARLIEST(Layout.RESET_EARLIEST),
    /** At {@link Cursor#FROM_LATEST}. */
    LATEST(Layout.RESET_LATEST),
    /** Throw {@link io.klog.errors.OffsetOutOfRangeException}. */
    ERROR(Layout.RESET_ERROR);

    final int code;

    OffsetReset(int code) {
        this.code = code;
    }
}
