package io.klog;

import java.util.Objects;

/**
 * Appends, commits and conditions that {@link #write} applies together; see {@link KlogManager#writeBatch}. Each is an item,
 * numbered from 0 in the order of the calls. A call that fails adds no item. Not thread-safe.
 */
public final class WriteBatch implements AutoCloseable {
    private final Handle handle;
    private int failedItem = -1;

    WriteBatch(Handle.Children siblings, long id) {
        handle = Handle.reclaimable(this, id, siblings, batch -> Library.calls().writeBatchClose(batch));
    }

    /** The handle, which is not reclaimed during the frame's call. */
    private long id(Frame frame) {
        frame.keep(this);
        return handle.id;
    }

    /**
     * Adds an append of one record batch, with the topic's {@code compression.type}.
     *
     * @param log where to append
     * @param records the records, which are copied
     * @return this batch
     */
    public WriteBatch append(KlogLog log, RecordBatchBuilder records) {
        Call.run((calls, frame) ->
                calls.writeBatchAppendPacked(id(frame), log.id(frame), records.packed(frame), records.sizeInBytes(), frame.error()));
        return this;
    }

    /**
     * Adds a commit of the next offset that a group will read.
     *
     * @param log the consumed log, in any log directory
     * @param group the group
     * @param nextOffset the offset of the last processed record plus one
     * @return this batch
     */
    public WriteBatch commitOffset(KlogLog log, String group, long nextOffset) {
        Objects.requireNonNull(group, "group");
        Call.run((calls, frame) ->
                calls.writeBatchCommitOffset(id(frame), log.id(frame), frame.put(group), frame.length(), nextOffset, frame.error()));
        return this;
    }

    /**
     * Adds a condition. Unless it holds, {@link #write} throws {@link io.klog.errors.LogEndMismatchException}.
     *
     * @param log the log to check
     * @param offset its log end offset before the write
     * @return this batch
     */
    public WriteBatch expectEnd(KlogLog log, long offset) {
        Call.run((calls, frame) -> calls.writeBatchExpectEnd(id(frame), log.id(frame), offset, frame.error()));
        return this;
    }

    /**
     * Adds the condition of {@link KlogTable#appendIf}. Unless it holds, {@link #write} throws
     * {@link io.klog.errors.KeyMismatchException}.
     *
     * @param table a table that covers the log
     * @param log the log that all writers of the key use
     * @param key the key to check
     * @param expectedOffset the offset of the key's latest record before the write, or {@link KlogTable#KEY_ABSENT}
     * @return this batch
     */
    public WriteBatch expectKey(KlogTable table, KlogLog log, byte[] key, long expectedOffset) {
        Objects.requireNonNull(key, "key");
        Call.run((calls, frame) -> calls.writeBatchExpectKey(
                id(frame), table.id(frame), log.id(frame), frame.put(key), key.length, expectedOffset, frame.error()));
        return this;
    }

    /**
     * Applies all items or none, across errors, kills and power loss. They are durable when this returns, and concurrent writes
     * share one sync. The batch keeps its items until {@link #clear}.
     *
     * <p>The logs of all appends and conditions must be in one log directory, and so must {@code __consumer_offsets} if there is a
     * commit. A failed call stores nothing, except that after a storage error reopening the manager may complete the whole write.
     */
    public void write() {
        Call.run((calls, frame) -> {
            int status = calls.write(id(frame), frame.number(), frame.error());
            failedItem = (int) frame.numberValue();
            return status;
        });
    }

    /**
     * Returns the item that made the last write fail.
     *
     * @return its number, or -1
     */
    public int failedItem() {
        return failedItem;
    }

    /**
     * Returns the offsets that the last write has assigned.
     *
     * @param item the number of an append
     * @return its result
     */
    public AppendResult result(int item) {
        Frame frame = Frame.take();
        try {
            int status = Library.calls().writeBatchResult(id(frame), item, frame.out(Layout.APPEND_RESULT_SIZE), frame.error());
            return LogAppends.result(status, frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Removes all items.
     *
     * @return this batch
     */
    public WriteBatch clear() {
        Call.run((calls, frame) -> calls.writeBatchClear(id(frame), frame.error()));
        return this;
    }

    /** Frees the batch without writing it. */
    @Override
    public void close() {
        handle.close();
    }
}
