package io.klog;

/** The result of a retention pass. */
public final class RetainResult {
    private final long segmentsDeleted;
    private final long bytesDeleted;
    private final long logStartOffset;

    /** Takes what a call wrote into its frame. */
    RetainResult(Frame frame) {
        segmentsDeleted = frame.outLong(Layout.RETAIN_RESULT_SEGMENTS_DELETED);
        bytesDeleted = frame.outLong(Layout.RETAIN_RESULT_BYTES_DELETED);
        logStartOffset = frame.outLong(Layout.RETAIN_RESULT_LOG_START_OFFSET);
    }

    /**
     * Number of segments deleted.
     *
     * @return number of segments deleted
     */
    public long segmentsDeleted() {
        return segmentsDeleted;
    }

    /**
     * Bytes deleted.
     *
     * @return bytes deleted
     */
    public long bytesDeleted() {
        return bytesDeleted;
    }

    /**
     * Where the log starts now; -1 for a pass over all logs.
     *
     * @return the new log start offset
     */
    public long logStartOffset() {
        return logStartOffset;
    }

    @Override
    public String toString() {
        return "RetainResult(segmentsDeleted=" + segmentsDeleted
                + ", bytesDeleted=" + bytesDeleted
                + ", logStartOffset=" + logStartOffset + ")";
    }
}
