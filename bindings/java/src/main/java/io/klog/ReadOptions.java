package io.klog;

import java.util.Objects;

/** Read options. An instance can be reused, and shared between threads if it is not modified. */
public final class ReadOptions {
    /** All defaults. */
    static final ReadOptions DEFAULT = new ReadOptions();

    private int flags;
    private Isolation isolation = Isolation.DECIDED;
    private long maxBytes;
    private int maxRecords;
    private long minBytes;
    private int leaderEpoch;

    /** All defaults: up to the log end, as much as the buffer holds. */
    public ReadOptions() {
    }

    private ReadOptions flag(int flag, boolean on) {
        flags = on ? flags | flag : flags & ~flag;
        return this;
    }

    /**
     * Sets the isolation level.
     *
     * @param isolation {@link Isolation#DECIDED} unless set
     * @return this
     */
    public ReadOptions isolation(Isolation isolation) {
        this.isolation = Objects.requireNonNull(isolation, "isolation");
        return this;
    }

    /**
     * Limits the size of a read. The first batch is returned even if it is larger, unless {@link #strictMaxBytes} is set.
     *
     * <p>Unlike in Kafka, 0 means no limit, even with {@link #strictMaxBytes}. When a fetch has no bytes left, skip the read, or
     * pass 1 with {@link #strictMaxBytes} to get the log's offsets without a batch. Only {@link #slice} takes 0 as a limit.
     *
     * @param bytes 0 is what the buffer holds
     * @return this
     */
    public ReadOptions maxBytes(long bytes) {
        maxBytes = bytes;
        return this;
    }

    /**
     * Limits the records that a cursor fetches per native call.
     *
     * @param records 0 is no limit
     * @return this
     */
    public ReadOptions maxRecords(int records) {
        maxRecords = records;
        return this;
    }

    /**
     * Sets the number of stored bytes that a waiting read or cursor waits for, even if some are there. A raw read waits for no
     * more than it can return, and may return less at the end of a segment.
     *
     * @param bytes 0 is any
     * @return this
     */
    public ReadOptions minBytes(long bytes) {
        minBytes = bytes;
        return this;
    }

    /**
     * Sets the reader's current leader epoch. A read fails if it differs from the log's latest.
     *
     * @param epoch the epoch
     * @return this
     */
    public ReadOptions leaderEpoch(int epoch) {
        leaderEpoch = epoch;
        return flag(Layout.READ_HAS_EPOCH, true);
    }

    /**
     * Makes a cursor return control records too.
     *
     * @param on true to enable
     * @return this
     */
    public ReadOptions controlRecords(boolean on) {
        return flag(Layout.READ_CONTROL, on);
    }

    /**
     * Makes a read omit the first batch if it is larger than {@link #maxBytes}.
     *
     * <p>{@code maxBytes(0)} still means no limit, unless {@link #slice} is set. When a fetch has no bytes left, skip the read, or
     * pass {@code maxBytes(1)} to get the log's offsets without a batch.
     *
     * @param on true to enable
     * @return this
     */
    public ReadOptions strictMaxBytes(boolean on) {
        return flag(Layout.READ_NO_MIN_ONE, on);
    }

    /**
     * Makes a read return exactly the bytes that Kafka's log would, up to {@link #maxBytes}; the last batch may be
     * partial.
     *
     * @param on true to enable
     * @return this
     */
    public ReadOptions slice(boolean on) {
        return flag(Layout.READ_SLICE, on);
    }

    /**
     * Makes a view read only the batch headers at its two ends, as Kafka does for a fetch. Its cost is then the same for any size. The
     * view may contain a corrupt range, so its reader must validate the batches, and continue after its last valid one instead of at
     * the view's next offset, as a Kafka consumer does. Only {@link KlogLog#view} accepts it.
     *
     * @param on true to enable
     * @return this
     */
    public ReadOptions unchecked(boolean on) {
        return flag(Layout.READ_UNCHECKED, on);
    }

    /** The end of the log at which a read of encoded batches stops. */
    OffsetKind end() {
        return OffsetKind.of(isolation);
    }

    /** The end of the log at which a cursor stops. */
    OffsetKind cursorEnd() {
        return isolation == Isolation.DECIDED ? OffsetKind.DECIDED : end();
    }

    long minBytes() {
        return minBytes;
    }

    /** The minimum size, limited to what a raw read may return. */
    long rawMinBytes() {
        return maxBytes > 0 || (flags & Layout.READ_SLICE) != 0 ? Math.min(minBytes, maxBytes) : minBytes;
    }

    /** As {@link #in}, and lets the library read into the cursor's buffer, which saves copying the keys and values. */
    static long forCursor(Frame frame, ReadOptions options) {
        long address = in(frame, options);
        frame.inInt(Layout.READ_OPTIONS_FLAGS, (options == null ? 0 : options.flags) | Layout.READ_IN_PLACE);
        return address;
    }

    /** Lays the options out in a frame. Waiting is not the library's, which would hold a thread. */
    static long in(Frame frame, ReadOptions options) {
        ReadOptions o = options == null ? DEFAULT : options;
        long address = frame.in(Layout.READ_OPTIONS_SIZE);
        frame.inInt(Layout.READ_OPTIONS_FLAGS, o.flags);
        frame.inInt(Layout.READ_OPTIONS_ISOLATION, o.isolation.code());
        frame.inLong(Layout.READ_OPTIONS_MAX_BYTES, o.maxBytes);
        frame.inInt(Layout.READ_OPTIONS_MAX_RECORDS, o.maxRecords);
        frame.inInt(Layout.READ_OPTIONS_LEADER_EPOCH, o.leaderEpoch);
        return address;
    }
}
