package io.klog;

/** Options of {@link KlogManager#table}. */
public final class TableOptions {
    private long maxBytes;
    private CancelToken cancel;

    /** Creates the defaults. */
    public TableOptions() {
    }

    /**
     * Limits the index, which takes at most 40 bytes of native memory per key. A call that would exceed the limit throws
     * {@link io.klog.errors.ResourceLimitException}.
     *
     * @param bytes the limit; 0, the default, for none
     * @return this
     */
    public TableOptions maxBytes(long bytes) {
        if (bytes < 0) {
            throw new IllegalArgumentException("maxBytes is " + bytes + "; it must not be negative");
        }
        maxBytes = bytes;
        return this;
    }

    /**
     * Sets a token that cancels the call that opens the table.
     *
     * @param token the token; null for none
     * @return this
     */
    public TableOptions cancel(CancelToken token) {
        cancel = token;
        return this;
    }

    static long in(Frame frame, TableOptions options) {
        if (options == null) {
            return 0;
        }
        long address = frame.in(Layout.TABLE_OPTIONS_SIZE);
        frame.inLong(Layout.TABLE_OPTIONS_MAX_BYTES, options.maxBytes);
        frame.inLong(Layout.TABLE_OPTIONS_CANCEL, CancelToken.id(frame, options.cancel));
        return address;
    }
}
