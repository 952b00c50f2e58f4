package io.klog;

import java.nio.ByteBuffer;

/**
 * A zero-copy view of stored batches. It is valid until {@link #close()}, even if the log is truncated, compacted or
 * deleted, or its manager is closed. Each view holds a file descriptor.
 *
 * <p>Confined to the thread that opened it: access from another thread, or after closing, throws. Requires Java 22 or
 * later, because JNI cannot make such an access safe.
 */
public final class View implements AutoCloseable {
    private final Pinned pinned;
    private final long firstOffset;
    private final long nextOffset;
    private final long segmentBaseOffset;
    private final long position;
    /** Outlives its manager. */
    private final Handle handle;

    private View(long id, Pinned pinned, Frame frame) {
        handle = Handle.reclaimable(this, id, null, view -> Library.calls().viewClose(view));
        this.pinned = pinned;
        firstOffset = frame.outLong(Layout.VIEW_INFO_FIRST_OFFSET);
        nextOffset = frame.outLong(Layout.VIEW_INFO_NEXT_OFFSET);
        segmentBaseOffset = frame.outLong(Layout.VIEW_INFO_SEGMENT_BASE_OFFSET);
        position = frame.outLong(Layout.VIEW_INFO_POSITION);
    }

    static View open(KlogLog log, long offset, ReadOptions options) {
        Backend calls = Library.calls();
        if (!calls.pins()) {
            throw new UnsupportedOperationException("views need java.lang.foreign, which this run has not: take Java 22 or later"
                    + " and leave -Dklog.backend=jni out, or read into a buffer");
        }
        Frame frame = Frame.take();
        try {
            long in = ReadOptions.in(frame, options);
            frame.check(calls.viewOpen(log.id(frame), offset, in, frame.number(), frame.out(Layout.VIEW_INFO_SIZE), frame.error()));
            long id = frame.numberValue();
            Pinned pinned = calls.pin(frame.outLong(Layout.VIEW_INFO_DATA), frame.outLong(Layout.VIEW_INFO_LEN));
            return new View(id, pinned, frame);
        } finally {
            frame.give();
        }
    }

    /**
     * The batches, for reading. {@code MemorySegment.ofBuffer} makes a segment of it that ends with this view too.
     * After this call only {@link #close()} releases the view; the garbage collector no longer does.
     *
     * @return always the same buffer; empty if there was nothing to read
     */
    public ByteBuffer buffer() {
        // The buffer can outlive this object, and the collector must not unmap memory that is in use.
        handle.whenCollected(null);
        Reachability.fence(this);
        return pinned.bytes();
    }

    /**
     * First offset of the first batch.
     *
     * @return an offset that may be below the requested one; the requested offset if there is no complete batch
     */
    public long firstOffset() {
        return firstOffset;
    }

    /**
     * The offset at which to continue reading.
     *
     * @return an offset
     */
    public long nextOffset() {
        return nextOffset;
    }

    /**
     * Base offset of the segment that contains the bytes.
     *
     * @return -1 if there was nothing to read
     */
    public long segmentBaseOffset() {
        return segmentBaseOffset;
    }

    /**
     * Where the bytes begin in the segment's file.
     *
     * @return in bytes
     */
    public long position() {
        return position;
    }

    /** Releases the mapping and the file. Closing twice does nothing. */
    @Override
    public void close() {
        if (!handle.isClosed()) {
            pinned.end();
            handle.close();
        }
    }
}
