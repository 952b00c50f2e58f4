package io.klog;

/** The progress of a cleaner pass. */
public final class CleanProgress {
    private final CleanPhase phase;
    private final long bytesDone;
    private final long bytesTotal;
    private final long firstDirtyOffset;
    private final long endOffset;
    private final long startedMs;

    /** Takes what a call wrote into its frame. */
    CleanProgress(Frame frame) {
        phase = CleanPhase.of(frame.outInt(Layout.CLEAN_PROGRESS_PHASE));
        bytesDone = frame.outLong(Layout.CLEAN_PROGRESS_BYTES_DONE);
        bytesTotal = frame.outLong(Layout.CLEAN_PROGRESS_BYTES_TOTAL);
        firstDirtyOffset = frame.outLong(Layout.CLEAN_PROGRESS_FIRST_DIRTY_OFFSET);
        endOffset = frame.outLong(Layout.CLEAN_PROGRESS_END_OFFSET);
        startedMs = frame.outLong(Layout.CLEAN_PROGRESS_STARTED_MS);
    }

    /**
     * The current phase; {@link CleanPhase#IDLE} if no pass is running.
     *
     * @return the current phase
     */
    public CleanPhase phase() {
        return phase;
    }

    /**
     * Bytes read in this phase.
     *
     * @return bytes read in this phase
     */
    public long bytesDone() {
        return bytesDone;
    }

    /**
     * Bytes to read in this phase.
     *
     * @return bytes to read in this phase
     */
    public long bytesTotal() {
        return bytesTotal;
    }

    /**
     * Start of the dirty section; -1 if no pass is running.
     *
     * @return start of the dirty section
     */
    public long firstDirtyOffset() {
        return firstDirtyOffset;
    }

    /**
     * End of the range being compacted; -1 if no pass is running.
     *
     * @return end of the range being compacted
     */
    public long endOffset() {
        return endOffset;
    }

    /**
     * When the pass began, in ms since 1970; -1 if none runs.
     *
     * @return when the pass began, in ms since 1970
     */
    public long startedMs() {
        return startedMs;
    }

    @Override
    public String toString() {
        return "CleanProgress(phase=" + phase
                + ", bytesDone=" + bytesDone
                + ", bytesTotal=" + bytesTotal
                + ", firstDirtyOffset=" + firstDirtyOffset
                + ", endOffset=" + endOffset
                + ", startedMs=" + startedMs + ")";
    }
}
