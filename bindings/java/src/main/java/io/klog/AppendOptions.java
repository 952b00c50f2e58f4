package io.klog;

import java.util.Objects;

/** Append options. An instance can be reused, and shared between threads if it is not modified. */
public final class AppendOptions {
    /** All defaults. */
    static final AppendOptions DEFAULT = new AppendOptions();

    private int flags;
    private Origin origin = Origin.CLIENT;
    private Compression compression = Compression.CONFIG;
    private int compressionLevel;
    private Durability durability = Durability.PAGE_CACHE;
    private int leaderEpoch;
    private long producerId;
    private int producerEpoch;
    private int baseSequence;
    private long expectedLogEnd;

    /** Creates the defaults: client origin, the topic's compression, page cache durability. */
    public AppendOptions() {
    }

    /**
     * The origin of an append, which determines how it is validated.
     *
     * @param origin the origin; the default is a client
     * @return this
     */
    public AppendOptions origin(Origin origin) {
        this.origin = Objects.requireNonNull(origin, "origin");
        return this;
    }

    /**
     * Sets the compression codec. It is not used for encoded batches.
     *
     * @param compression the codec; the default is the topic's
     * @return this
     */
    public AppendOptions compression(Compression compression) {
        return compression(compression, 0);
    }

    /**
     * Sets the compression codec. It is not used for encoded batches.
     *
     * @param compression the codec
     * @param level its level as in Kafka; 0 is the default
     * @return this
     */
    public AppendOptions compression(Compression compression, int level) {
        this.compression = Objects.requireNonNull(compression, "compression");
        this.compressionLevel = level;
        return this;
    }

    /**
     * The guarantee that an append provides when it returns.
     *
     * @param durability the guarantee; the default is the page cache
     * @return this
     */
    public AppendOptions durability(Durability durability) {
        this.durability = Objects.requireNonNull(durability, "durability");
        return this;
    }

    /**
     * Sets the batch's leader epoch. The default is the log's latest, or 0 if it has none. For a follower it is the
     * epoch of its fetch, and has no default.
     *
     * @param epoch an epoch below the log's latest is refused, except with {@link #anyLeaderEpoch} or {@link Origin#REPLICATION}
     * @return this
     */
    public AppendOptions leaderEpoch(int epoch) {
        leaderEpoch = epoch;
        flags |= Layout.APPEND_HAS_EPOCH;
        return this;
    }

    /**
     * Accepts a leader epoch below the log's latest and drops the later epochs, as Kafka does.
     *
     * @return this
     */
    public AppendOptions anyLeaderEpoch() {
        flags |= Layout.APPEND_ANY_EPOCH;
        return this;
    }

    /**
     * Makes the batch idempotent: a duplicate returns the original offsets.
     *
     * @param id the producer's id
     * @param epoch its epoch
     * @param baseSequence the sequence number of the first record
     * @return this
     */
    public AppendOptions producer(long id, int epoch, int baseSequence) {
        producerId = id;
        producerEpoch = epoch;
        this.baseSequence = baseSequence;
        flags |= Layout.APPEND_HAS_PRODUCER;
        return this;
    }

    /**
     * Makes the batch part of the producer's transaction; {@link KlogLog#endTransaction} ends that.
     *
     * @return this
     */
    public AppendOptions transactional() {
        flags |= Layout.APPEND_TRANSACTIONAL;
        return this;
    }

    /**
     * Declares that markers use transaction version 2, which bumps the producer epoch with each transaction. It applies to encoded
     * batches and to {@link KlogLog#endTransaction(long, int, boolean, int, AppendOptions)}.
     *
     * @return this
     */
    public AppendOptions transactionVersion2() {
        flags |= Layout.APPEND_TXN_V2;
        return this;
    }

    /**
     * Makes the append throw {@link io.klog.errors.LogEndMismatchException} unless the log ends at this offset.
     *
     * @param offset the next offset to be assigned
     * @return this
     */
    public AppendOptions expectedLogEnd(long offset) {
        expectedLogEnd = offset;
        flags |= Layout.APPEND_IF_LOG_END;
        return this;
    }

    /** Lays the options out in a frame, with room for the errors of records. */
    static long in(Frame frame, AppendOptions options) {
        long address = inOfMany(frame, options);
        frame.inLong(Layout.APPEND_OPTIONS_RECORD_ERRORS, frame.recordErrors());
        frame.inLong(Layout.APPEND_OPTIONS_RECORD_ERRORS_CAP, frame.recordErrorsMax());
        return address;
    }

    /** Lays the options out in a frame, for several batches: there is no room for the errors of records. */
    static long inOfMany(Frame frame, AppendOptions options) {
        AppendOptions o = options == null ? DEFAULT : options;
        long address = frame.in(Layout.APPEND_OPTIONS_SIZE);
        frame.inInt(Layout.APPEND_OPTIONS_FLAGS, o.flags);
        frame.inInt(Layout.APPEND_OPTIONS_ORIGIN, o.origin.code());
        frame.inInt(Layout.APPEND_OPTIONS_LEADER_EPOCH, o.leaderEpoch);
        frame.inInt(Layout.APPEND_OPTIONS_COMPRESSION, o.compression.code());
        frame.inInt(Layout.APPEND_OPTIONS_COMPRESSION_LEVEL, o.compressionLevel);
        frame.inInt(Layout.APPEND_OPTIONS_BASE_SEQUENCE, o.baseSequence);
        frame.inLong(Layout.APPEND_OPTIONS_PRODUCER_ID, o.producerId);
        frame.inInt(Layout.APPEND_OPTIONS_PRODUCER_EPOCH, o.producerEpoch);
        frame.inInt(Layout.APPEND_OPTIONS_DURABILITY, o.durability.code());
        frame.inLong(Layout.APPEND_OPTIONS_EXPECTED_LOG_END, o.expectedLogEnd);
        return address;
    }

    static boolean isSynced(AppendOptions options) {
        return options != null && options.durability == Durability.FSYNC;
    }

    /** Changes the struct that {@link #in} has just written. A non-blocking append leaves any requested sync to its caller. */
    static void setNonblocking(Frame frame, AppendOptions options, boolean isNonblocking) {
        AppendOptions o = options == null ? DEFAULT : options;
        frame.inInt(Layout.APPEND_OPTIONS_FLAGS, isNonblocking ? o.flags | Layout.APPEND_NONBLOCK : o.flags);
        frame.inInt(Layout.APPEND_OPTIONS_DURABILITY, (isNonblocking ? Durability.PAGE_CACHE : o.durability).code());
    }
}
