package io.klog;

/** The result of a read. */
public final class ReadResult {
    private final int batches;
    private final long bytes;
    private final long firstOffset;
    private final long nextOffset;
    private final long logStartOffset;
    private final long highWatermark;
    private final long lastStableOffset;
    private final long logEndOffset;
    private final long segmentBaseOffset;
    private final long position;
    private final int abortedTransactions;
    private final long abortedUpto;

    /** Takes what a call wrote into its frame. */
    ReadResult(Frame frame) {
        batches = frame.outInt(Layout.READ_RESULT_BATCHES);
        bytes = frame.outLong(Layout.READ_RESULT_BYTES);
        firstOffset = frame.outLong(Layout.READ_RESULT_FIRST_OFFSET);
        nextOffset = frame.outLong(Layout.READ_RESULT_NEXT_OFFSET);
        logStartOffset = frame.outLong(Layout.READ_RESULT_LOG_START_OFFSET);
        highWatermark = frame.outLong(Layout.READ_RESULT_HIGH_WATERMARK);
        lastStableOffset = frame.outLong(Layout.READ_RESULT_LAST_STABLE_OFFSET);
        logEndOffset = frame.outLong(Layout.READ_RESULT_LOG_END_OFFSET);
        segmentBaseOffset = frame.outLong(Layout.READ_RESULT_SEGMENT_BASE_OFFSET);
        position = frame.outLong(Layout.READ_RESULT_POSITION);
        abortedTransactions = frame.outInt(Layout.READ_RESULT_ABORTED_TXNS);
        abortedUpto = frame.outLong(Layout.READ_RESULT_ABORTED_UPTO);
    }

    /** Returns the isolation's limit if the read has found no batch because that limit is inside the first, and otherwise -1. */
    long limitInsideFirstBatch(OffsetKind end) {
        long limit = end == OffsetKind.HIGH_WATERMARK ? highWatermark : end == OffsetKind.LAST_STABLE ? lastStableOffset : -1;
        return bytes == 0 && segmentBaseOffset < 0 && nextOffset < limit ? limit : -1;
    }

    /**
     * Number of batches.
     *
     * @return number of batches
     */
    public int batches() {
        return batches;
    }

    /**
     * Bytes that were put into the buffer.
     *
     * @return bytes that were put into the buffer
     */
    public long bytes() {
        return bytes;
    }

    /**
     * The first offset returned; it may be below the requested one.
     *
     * @return the first offset returned
     */
    public long firstOffset() {
        return firstOffset;
    }

    /**
     * The offset at which to continue reading.
     *
     * @return the offset at which to continue reading
     */
    public long nextOffset() {
        return nextOffset;
    }

    /**
     * The first offset that can be read.
     *
     * @return the first offset that can be read
     */
    public long logStartOffset() {
        return logStartOffset;
    }

    /**
     * The high watermark.
     *
     * @return the high watermark
     */
    public long highWatermark() {
        return highWatermark;
    }

    /**
     * The last stable offset.
     *
     * @return the last stable offset
     */
    public long lastStableOffset() {
        return lastStableOffset;
    }

    /**
     * The next offset to be assigned.
     *
     * @return the next offset to be assigned
     */
    public long logEndOffset() {
        return logEndOffset;
    }

    /**
     * Base offset of the segment that was read; -1 if no data was returned.
     *
     * @return base offset of the segment that was read
     */
    public long segmentBaseOffset() {
        return segmentBaseOffset;
    }

    /**
     * Byte position of the data in its segment.
     *
     * @return byte position of the data in its segment
     */
    public long position() {
        return position;
    }

    /**
     * How many aborted transactions Kafka would list, with {@link Isolation#READ_COMMITTED}.
     *
     * @return how many aborted transactions Kafka would list, with {@link Isolation#READ_COMMITTED}
     */
    public int abortedTransactions() {
        return abortedTransactions;
    }

    /**
     * The upper bound for {@link KlogLog#abortedTransactions}; -1 if that call is not needed.
     *
     * @return the upper bound for {@link KlogLog#abortedTransactions}
     */
    public long abortedUpto() {
        return abortedUpto;
    }

    @Override
    public String toString() {
        return "ReadResult(batches=" + batches
                + ", bytes=" + bytes
                + ", firstOffset=" + firstOffset
                + ", nextOffset=" + nextOffset
                + ", logStartOffset=" + logStartOffset
                + ", highWatermark=" + highWatermark
                + ", lastStableOffset=" + lastStableOffset
                + ", logEndOffset=" + logEndOffset
                + ", segmentBaseOffset=" + segmentBaseOffset
                + ", position=" + position
                + ", abortedTransactions=" + abortedTransactions
                + ", abortedUpto=" + abortedUpto + ")";
    }
}
