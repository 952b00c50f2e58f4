package io.klog;

/** Compaction options. The defaults come from the configuration. */
public final class CleanOptions {
    /** All defaults. */
    static final CleanOptions DEFAULT = new CleanOptions();

    private int flags;
    private double minDirtyRatio;
    private long mapBytes;
    private long ioBytesPerSecond;
    private int maxLogs;
    private long timeoutMs;
    private long firstDirtyOffset;
    private CancelToken cancel;

    /** Creates the defaults. */
    public CleanOptions() {
    }

    /**
     * Reports what would be removed, and changes nothing.
     *
     * @param on true to enable
     * @return this
     */
    public CleanOptions dryRun(boolean on) {
        flags = on ? flags | Layout.DRY_RUN : flags & ~Layout.DRY_RUN;
        return this;
    }

    /**
     * Rolls first, so that the records of the active segment are compacted too. Requires a log.
     *
     * @param on true to enable
     * @return this
     */
    public CleanOptions roll(boolean on) {
        flags = on ? flags | Layout.CLEAN_ROLL : flags & ~Layout.CLEAN_ROLL;
        return this;
    }

    /**
     * Sets the start of the dirty section, instead of the cleaner checkpoint. Requires a log.
     *
     * @param offset the first dirty offset
     * @return this
     */
    public CleanOptions firstDirtyOffset(long offset) {
        firstDirtyOffset = offset;
        flags |= Layout.CLEAN_HAS_FIRST_DIRTY;
        return this;
    }

    /**
     * When compacting all logs, selects only those above this dirty ratio.
     *
     * @param ratio 0 is each log's {@code min.cleanable.dirty.ratio}
     * @return this
     */
    public CleanOptions minDirtyRatio(double ratio) {
        minDirtyRatio = ratio;
        return this;
    }

    /**
     * Sets the size of the offset map, at 24 bytes per slot.
     *
     * @param bytes 0 is {@code log.cleaner.dedupe.buffer.size} / {@code log.cleaner.threads}
     * @return this
     */
    public CleanOptions mapBytes(long bytes) {
        mapBytes = bytes;
        return this;
    }

    /**
     * Limits read and write throughput.
     *
     * @param bytes 0 is {@code log.cleaner.io.max.bytes.per.second}
     * @return this
     */
    public CleanOptions ioBytesPerSecond(long bytes) {
        ioBytesPerSecond = bytes;
        return this;
    }

    /**
     * When compacting all logs, limits the number of passes.
     *
     * @param logs the limit; 0 for none
     * @return this
     */
    public CleanOptions maxLogs(int logs) {
        maxLogs = logs;
        return this;
    }

    /**
     * Sets a time limit.
     *
     * @param ms the limit in ms; 0 for none
     * @return this
     */
    public CleanOptions timeoutMs(long ms) {
        timeoutMs = ms;
        return this;
    }

    /**
     * Sets a cancellation token.
     *
     * @param token the token; null for none
     * @return this
     */
    public CleanOptions cancel(CancelToken token) {
        cancel = token;
        return this;
    }

    /** Lays the options out in a frame. */
    static long in(Frame frame, CleanOptions options) {
        CleanOptions o = options == null ? DEFAULT : options;
        long address = frame.in(Layout.CLEAN_OPTIONS_SIZE);
        frame.inInt(Layout.CLEAN_OPTIONS_FLAGS, o.flags);
        frame.inDouble(Layout.CLEAN_OPTIONS_MIN_DIRTY_RATIO, o.minDirtyRatio);
        frame.inLong(Layout.CLEAN_OPTIONS_MAP_BYTES, o.mapBytes);
        frame.inLong(Layout.CLEAN_OPTIONS_IO_BYTES_PER_SECOND, o.ioBytesPerSecond);
        frame.inInt(Layout.CLEAN_OPTIONS_MAX_LOGS, o.maxLogs);
        frame.inLong(Layout.CLEAN_OPTIONS_TIMEOUT_MS, o.timeoutMs);
        frame.inLong(Layout.CLEAN_OPTIONS_CANCEL, CancelToken.id(frame, o.cancel));
        frame.inLong(Layout.CLEAN_OPTIONS_FIRST_DIRTY_OFFSET, o.firstDirtyOffset);
        return address;
    }
}
