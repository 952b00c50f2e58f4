package io.klog;

/** The progress of loading a log directory. */
public final class OpenProgress {
    private final long logsTotal;
    private final long logsLeft;
    private final long segmentsLeft;
    private final long bytesTotal;
    private final long bytesDone;

    /** Takes what a call wrote into its frame. */
    OpenProgress(Frame frame) {
        logsTotal = frame.outLong(Layout.OPEN_PROGRESS_LOGS_TOTAL);
        logsLeft = frame.outLong(Layout.OPEN_PROGRESS_LOGS_LEFT);
        segmentsLeft = frame.outLong(Layout.OPEN_PROGRESS_SEGMENTS_LEFT);
        bytesTotal = frame.outLong(Layout.OPEN_PROGRESS_BYTES_TOTAL);
        bytesDone = frame.outLong(Layout.OPEN_PROGRESS_BYTES_DONE);
    }

    /**
     * Logs found; 0 until the directory has been listed.
     *
     * @return logs found
     */
    public long logsTotal() {
        return logsTotal;
    }

    /**
     * Logs not loaded yet.
     *
     * @return logs not loaded yet
     */
    public long logsLeft() {
        return logsLeft;
    }

    /**
     * Segments left to recover in the logs being loaded.
     *
     * @return segments left to recover in the logs being loaded
     */
    public long segmentsLeft() {
        return segmentsLeft;
    }

    /**
     * Bytes to recover in the logs examined so far.
     *
     * @return bytes to recover in the logs examined so far
     */
    public long bytesTotal() {
        return bytesTotal;
    }

    /**
     * Bytes recovered.
     *
     * @return bytes recovered
     */
    public long bytesDone() {
        return bytesDone;
    }

    @Override
    public String toString() {
        return "OpenProgress(logsTotal=" + logsTotal
                + ", logsLeft=" + logsLeft
                + ", segmentsLeft=" + segmentsLeft
                + ", bytesTotal=" + bytesTotal
                + ", bytesDone=" + bytesDone + ")";
    }
}
