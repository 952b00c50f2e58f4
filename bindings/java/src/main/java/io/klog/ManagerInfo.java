package io.klog;

/** A manager's statistics, including the work done by recovery. */
public final class ManagerInfo {
    private final long logs;
    private final long segmentsRecovered;
    private final long bytesTruncated;
    private final long indexesRebuilt;
    private final int dirsOnline;
    private final int dirsOffline;
    private final long openHandles;
    private final long pinnedBytes;

    /** Takes what a call wrote into its frame. */
    ManagerInfo(Frame frame) {
        logs = frame.outLong(Layout.MANAGER_INFO_LOGS);
        segmentsRecovered = frame.outLong(Layout.MANAGER_INFO_SEGMENTS_RECOVERED);
        bytesTruncated = frame.outLong(Layout.MANAGER_INFO_BYTES_TRUNCATED);
        indexesRebuilt = frame.outLong(Layout.MANAGER_INFO_INDEXES_REBUILT);
        dirsOnline = frame.outInt(Layout.MANAGER_INFO_DIRS_ONLINE);
        dirsOffline = frame.outInt(Layout.MANAGER_INFO_DIRS_OFFLINE);
        openHandles = Warnings.withoutOwnHandles(frame.outLong(Layout.MANAGER_INFO_OPEN_HANDLES));
        pinnedBytes = frame.outLong(Layout.MANAGER_INFO_PINNED_BYTES);
    }

    /**
     * Logs that are open.
     *
     * @return logs that are open
     */
    public long logs() {
        return logs;
    }

    /**
     * Segments recovered at startup.
     *
     * @return segments recovered at startup
     */
    public long segmentsRecovered() {
        return segmentsRecovered;
    }

    /**
     * Bytes truncated by recovery.
     *
     * @return bytes truncated by recovery
     */
    public long bytesTruncated() {
        return bytesTruncated;
    }

    /**
     * Segments whose indexes were rebuilt.
     *
     * @return segments whose indexes were rebuilt
     */
    public long indexesRebuilt() {
        return indexesRebuilt;
    }

    /**
     * Number of online directories.
     *
     * @return number of online directories
     */
    public int dirsOnline() {
        return dirsOnline;
    }

    /**
     * Number of offline directories.
     *
     * @return number of offline directories
     */
    public int dirsOffline() {
        return dirsOffline;
    }

    /**
     * Handles of this process that are open, of every kind, except those that log warnings.
     *
     * @return handles of this process that are open, of every kind
     */
    public long openHandles() {
        return openHandles;
    }

    /**
     * Bytes that views of this manager's logs hold.
     *
     * @return in bytes
     */
    public long pinnedBytes() {
        return pinnedBytes;
    }

    @Override
    public String toString() {
        return "ManagerInfo(logs=" + logs
                + ", segmentsRecovered=" + segmentsRecovered
                + ", bytesTruncated=" + bytesTruncated
                + ", indexesRebuilt=" + indexesRebuilt
                + ", dirsOnline=" + dirsOnline
                + ", dirsOffline=" + dirsOffline
                + ", openHandles=" + openHandles
                + ", pinnedBytes=" + pinnedBytes + ")";
    }
}
