package io.klog;

import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/** A segment of a log, as {@link KlogLog#segments()} lists it. */
public final class SegmentInfo {
    private final long baseOffset;
    private final long endOffset;
    private final long bytes;
    private final long maxTimestamp;
    private final Path path;
    private final boolean isActive;

    /** Reads the klog_segment at a position of the buffer, which also holds its path. */
    private SegmentInfo(DirectBuffer buffer, int at) {
        ByteBuffer list = buffer.bytes.duplicate().order(buffer.bytes.order());
        baseOffset = list.getLong(at + Layout.SEGMENT_BASE_OFFSET);
        endOffset = list.getLong(at + Layout.SEGMENT_END_OFFSET);
        bytes = list.getLong(at + Layout.SEGMENT_BYTES);
        maxTimestamp = list.getLong(at + Layout.SEGMENT_MAX_TIMESTAMP_MS);
        isActive = list.getInt(at + Layout.SEGMENT_IS_ACTIVE) != 0;
        byte[] name = new byte[(int) list.getLong(at + Layout.SEGMENT_PATH_LEN)];
        list.position((int) (list.getLong(at + Layout.SEGMENT_PATH) - buffer.address));
        list.get(name);
        path = PathBytes.toPath(name);
    }

    static List<SegmentInfo> list(KlogLog log) {
        Frame frame = Frame.take();
        try {
            long count = frame.out(8);
            // The log may roll between two calls, so the buffer gets more space than the last call needed.
            for (int capacity = 0;; capacity = DirectBuffer.grown(0, frame.numberValue() + frame.numberValue() / 4)) {
                DirectBuffer buffer = frame.bulk(capacity);
                int status = Library.calls().segments(
                        log.id(frame), buffer.address, buffer.capacity(), count, frame.number(), frame.error());
                if (status != Status.BUFFER_TOO_SMALL.code()) {
                    frame.check(status);
                    return parse(buffer, (int) frame.outLong(0));
                }
            }
        } finally {
            frame.give();
        }
    }

    private static List<SegmentInfo> parse(DirectBuffer buffer, int count) {
        List<SegmentInfo> segments = new ArrayList<>(count);
        for (int i = 0; i < count; i++) {
            segments.add(new SegmentInfo(buffer, i * Layout.SEGMENT_SIZE));
        }
        return segments;
    }

    /**
     * Returns the base offset. No record of the segment has a lower offset.
     *
     * @return the offset; in the first segment, it may be below the log start offset
     */
    public long baseOffset() {
        return baseOffset;
    }

    /**
     * Returns the offset at which the segment ends.
     *
     * @return the base offset of the next segment or, for the active segment, the log end offset
     */
    public long endOffset() {
        return endOffset;
    }

    /**
     * Returns the size of the segment's batches. A preallocated file is longer.
     *
     * @return the size in bytes
     */
    public long bytes() {
        return bytes;
    }

    /**
     * Returns the largest timestamp of the segment's records.
     *
     * @return the time in ms since 1970, or -1 if no record has one
     */
    public long maxTimestamp() {
        return maxTimestamp;
    }

    /**
     * Returns the segment's .log file.
     *
     * @return an absolute path
     */
    public Path path() {
        return path;
    }

    /**
     * Returns whether the segment receives the appends.
     *
     * @return true for the last segment of the log
     */
    public boolean isActive() {
        return isActive;
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof SegmentInfo)) {
            return false;
        }
        SegmentInfo that = (SegmentInfo) other;
        return baseOffset == that.baseOffset && endOffset == that.endOffset && bytes == that.bytes && maxTimestamp == that.maxTimestamp
                && path.equals(that.path) && isActive == that.isActive;
    }

    @Override
    public int hashCode() {
        return Objects.hash(baseOffset, endOffset, bytes, maxTimestamp, path, isActive);
    }

    @Override
    public String toString() {
        return "SegmentInfo(baseOffset=" + baseOffset + ", endOffset=" + endOffset + ", bytes=" + bytes + ", maxTimestamp=" + maxTimestamp
                + ", path=" + path + ", isActive=" + isActive + ")";
    }
}
