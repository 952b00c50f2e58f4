package io.klog;

/** The result of compaction, summed over all passes. */
public final class CleanResult {
    private final long logsCleaned;
    private final long bytesRead;
    private final long bytesWritten;
    private final long recordsRead;
    private final long recordsKept;
    private final long droppedSuperseded;
    private final long droppedTombstones;
    private final long droppedNoKey;
    private final long droppedAborted;
    private final long droppedMarkers;
    private final long mapSlots;
    private final long mapSlotsUsed;
    private final long elapsedMs;
    private final long throttledMs;
    private final long firstDirtyOffset;

    /** Takes what a call wrote into its frame. */
    CleanResult(Frame frame) {
        logsCleaned = frame.outLong(Layout.CLEAN_RESULT_LOGS_CLEANED);
        bytesRead = frame.outLong(Layout.CLEAN_RESULT_BYTES_READ);
        bytesWritten = frame.outLong(Layout.CLEAN_RESULT_BYTES_WRITTEN);
        recordsRead = frame.outLong(Layout.CLEAN_RESULT_RECORDS_READ);
        recordsKept = frame.outLong(Layout.CLEAN_RESULT_RECORDS_KEPT);
        droppedSuperseded = frame.outLong(Layout.CLEAN_RESULT_DROPPED_SUPERSEDED);
        droppedTombstones = frame.outLong(Layout.CLEAN_RESULT_DROPPED_TOMBSTONES);
        droppedNoKey = frame.outLong(Layout.CLEAN_RESULT_DROPPED_NO_KEY);
        droppedAborted = frame.outLong(Layout.CLEAN_RESULT_DROPPED_ABORTED);
        droppedMarkers = frame.outLong(Layout.CLEAN_RESULT_DROPPED_MARKERS);
        mapSlots = frame.outLong(Layout.CLEAN_RESULT_MAP_SLOTS);
        mapSlotsUsed = frame.outLong(Layout.CLEAN_RESULT_MAP_SLOTS_USED);
        elapsedMs = frame.outLong(Layout.CLEAN_RESULT_ELAPSED_MS);
        throttledMs = frame.outLong(Layout.CLEAN_RESULT_THROTTLED_MS);
        firstDirtyOffset = frame.outLong(Layout.CLEAN_RESULT_FIRST_DIRTY_OFFSET);
    }

    /**
     * Number of passes.
     *
     * @return number of passes
     */
    public long logsCleaned() {
        return logsCleaned;
    }

    /**
     * Bytes read.
     *
     * @return bytes read
     */
    public long bytesRead() {
        return bytesRead;
    }

    /**
     * Bytes written to the new segments.
     *
     * @return bytes written to the new segments
     */
    public long bytesWritten() {
        return bytesWritten;
    }

    /**
     * Records read.
     *
     * @return records read
     */
    public long recordsRead() {
        return recordsRead;
    }

    /**
     * Records retained.
     *
     * @return records retained
     */
    public long recordsKept() {
        return recordsKept;
    }

    /**
     * Records superseded by a later record with the same key.
     *
     * @return records superseded by a later record with the same key
     */
    public long droppedSuperseded() {
        return droppedSuperseded;
    }

    /**
     * Expired tombstones.
     *
     * @return expired tombstones
     */
    public long droppedTombstones() {
        return droppedTombstones;
    }

    /**
     * Records without a key.
     *
     * @return records without a key
     */
    public long droppedNoKey() {
        return droppedNoKey;
    }

    /**
     * Records of aborted transactions.
     *
     * @return records of aborted transactions
     */
    public long droppedAborted() {
        return droppedAborted;
    }

    /**
     * Markers of transactions with no remaining records.
     *
     * @return markers of transactions with no remaining records
     */
    public long droppedMarkers() {
        return droppedMarkers;
    }

    /**
     * Capacity of the largest offset map.
     *
     * @return capacity of the largest offset map
     */
    public long mapSlots() {
        return mapSlots;
    }

    /**
     * Slots used in that map.
     *
     * @return slots used in that map
     */
    public long mapSlotsUsed() {
        return mapSlotsUsed;
    }

    /**
     * Elapsed time in ms.
     *
     * @return elapsed time in ms
     */
    public long elapsedMs() {
        return elapsedMs;
    }

    /**
     * Time spent throttled, in ms.
     *
     * @return time spent throttled, in ms
     */
    public long throttledMs() {
        return throttledMs;
    }

    /**
     * The new first dirty offset; -1 if no log was given or no pass has compacted it since the last call.
     *
     * @return the new first dirty offset
     */
    public long firstDirtyOffset() {
        return firstDirtyOffset;
    }

    @Override
    public String toString() {
        return "CleanResult(logsCleaned=" + logsCleaned
                + ", bytesRead=" + bytesRead
                + ", bytesWritten=" + bytesWritten
                + ", recordsRead=" + recordsRead
                + ", recordsKept=" + recordsKept
                + ", droppedSuperseded=" + droppedSuperseded
                + ", droppedTombstones=" + droppedTombstones
                + ", droppedNoKey=" + droppedNoKey
                + ", droppedAborted=" + droppedAborted
                + ", droppedMarkers=" + droppedMarkers
                + ", mapSlots=" + mapSlots
                + ", mapSlotsUsed=" + mapSlotsUsed
                + ", elapsedMs=" + elapsedMs
                + ", throttledMs=" + throttledMs
                + ", firstDirtyOffset=" + firstDirtyOffset + ")";
    }
}
