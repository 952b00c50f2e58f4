package io.klog;

import java.time.Duration;

/**
 * Reads all partitions of a topic, each in offset order. It finds new partitions within a second, also in a read-only manager. It is
 * not thread-safe, except for {@link #close()}.
 */
public final class TopicCursor implements AutoCloseable {
    private static final int RECORDS_MAX = 1024;
    private static final int FIRST_BYTES = 256 << 10;

    private final Handle handle;
    private final RecordView view = new RecordView();
    private final DirectBuffer numbers = DirectBuffer.allocate(RECORDS_MAX * Integer.BYTES);
    private final int[] partitions = new int[RECORDS_MAX];
    private RecordBuffer memory;

    TopicCursor(Handle.Children parent, long id) {
        handle = Handle.reclaimable(this, id, parent, cursor -> Library.calls().topicCursorClose(cursor));
        lend(new RecordBuffer(FIRST_BYTES));
    }

    private void lend(RecordBuffer buffer) {
        memory = buffer;
        view.open(buffer.bytes);
    }

    /**
     * Returns the next records. An exception about one partition names it, and the next call continues. Records that retention has
     * deleted before they were read fail one call with {@link io.klog.errors.OffsetOutOfRangeException}.
     *
     * @param wait how long a cursor that follows waits for a record; null for no limit
     * @return the records; none at the end of all partitions, or if none arrived in time
     * @throws InterruptedException if the thread is interrupted; the cursor keeps its positions
     */
    public TopicRecords poll(Duration wait) throws InterruptedException {
        Deadline deadline = Deadline.in(wait);
        Frame frame = Frame.take();
        try {
            for (;;) {
                StoreCall.checkInterrupt();
                int status = read(frame, 0, 0);
                if (status == Status.TIMED_OUT.code() && !deadline.passed()) {
                    status = Interruption.run(frame, interruption -> read(frame, deadline.leftMs(), interruption.token));
                }
                if (status == Status.BUFFER_TOO_SMALL.code()) {
                    lend(new RecordBuffer(DirectBuffer.grown(memory.capacity(), frame.errorLong(Layout.ERROR_POSITION))));
                } else if (status == Status.END.code() || status == Status.TIMED_OUT.code()) {
                    return new TopicRecords(view, partitions, 0);
                } else if (status != Status.CANCELLED.code()) {
                    frame.check(status);
                    int count = (int) frame.numberValue();
                    numbers.bytes.asIntBuffer().get(partitions, 0, count);
                    return new TopicRecords(view, partitions, count);
                }
            }
        } finally {
            frame.give();
        }
    }

    private int read(Frame frame, long timeoutMs, long cancel) {
        frame.keep(this);
        DirectBuffer output = memory.output(frame);
        // Only a call that waits needs to leave the carrier of a virtual thread.
        Backend calls = timeoutMs == 0 ? Library.directCalls() : Library.calls();
        int status = calls.topicCursorNextPacked(handle.id, output.address, memory.capacity(), numbers.address, RECORDS_MAX,
                frame.number(), timeoutMs, cancel, frame.error());
        if (status == 0) {
            memory.receive(output, (int) output.bytes.getLong(Packed.HEAD_BYTES));
        }
        return status;
    }

    /** Commits for the cursor's group the positions after all records that it has returned. */
    public void commit() {
        commit(Durability.PAGE_CACHE);
    }

    /**
     * As {@link #commit()}, with a durability.
     *
     * @param durability whether the commits are synced
     */
    public void commit(Durability durability) {
        Call.run((calls, frame) -> {
            frame.keep(this);
            return calls.topicCursorCommit(handle.id, durability.code(), frame.error());
        });
    }

    /** Closes the cursor, and commits nothing. A waiting {@link #poll} fails. Closing twice does nothing. */
    @Override
    public void close() {
        handle.close();
    }
}
