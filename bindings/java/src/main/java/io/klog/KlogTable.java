package io.klog;

import java.util.Objects;

/**
 * The latest record of each key in a log or a topic; see {@link KlogManager#table}. Every call sees all appends that the
 * manager has acknowledged or, if it is read-only, refreshed. Records without a key, and those of open and aborted
 * transactions, are ignored. Thread-safe, even against a concurrent close.
 */
public final class KlogTable implements AutoCloseable {
    /** For {@link KlogManager#table}: the whole topic, including the partitions that are created later. */
    public static final int ALL_PARTITIONS = Layout.ALL_PARTITIONS;
    /** The expected offset of a key that has no record, or whose latest record is a tombstone. */
    public static final long KEY_ABSENT = Layout.KEY_ABSENT;

    private final Handle handle;
    private final Handle.Children siblings;

    KlogTable(Handle.Children siblings, long id) {
        this.siblings = siblings;
        handle = Handle.reclaimable(this, id, siblings, table -> Library.calls().tableClose(table));
    }

    /** The handle, which is not reclaimed during the frame's call. */
    long id(Frame frame) {
        frame.keep(this);
        return handle.id;
    }

    /**
     * Returns the latest record of a key.
     *
     * @param key the key
     * @return the record; null if the key has none, or a tombstone
     */
    public TableRecord get(byte[] key) {
        Objects.requireNonNull(key, "key");
        return TableRecord.read((frame, buffer, out) -> Library.calls().tableGet(
                id(frame), frame.put(key), key.length, buffer.address, buffer.capacity(), 0, out, frame.error()));
    }

    /**
     * Counts the keys.
     *
     * @return the number of keys that are not absent
     */
    public long count() {
        return Call.number((calls, frame) -> calls.tableCount(id(frame), frame.number(), frame.error()));
    }

    /**
     * Opens a cursor over the current records.
     *
     * @return the new object, which the caller must close
     */
    public TableCursor cursor() {
        return new TableCursor(siblings, Call.number((calls, frame) -> calls.tableCursorOpen(id(frame), frame.number(), frame.error())));
    }

    /**
     * Appends records as one batch if a key is unchanged. Appends of other keys never make it fail.
     *
     * @param log one of the table's logs; all writers of the key must use the same one
     * @param key the key to check
     * @param expectedOffset the offset of the key's latest record, or {@link #KEY_ABSENT}
     * @param batch the records, with any keys
     * @param options the options; null for the defaults
     * @return the assigned offsets
     * @throws io.klog.errors.KeyMismatchException if the key has changed
     * @throws io.klog.errors.InvalidTxnStateException while an open transaction has a later record of the key
     */
    public AppendResult appendIf(KlogLog log, byte[] key, long expectedOffset, RecordBatchBuilder batch, AppendOptions options) {
        Objects.requireNonNull(key, "key");
        Frame frame = Frame.take();
        try {
            int status = Library.calls().tableAppendIfPacked(id(frame), log.id(frame), frame.put(key), key.length, expectedOffset,
                    batch.packed(frame), batch.sizeInBytes(), AppendOptions.in(frame, options), frame.out(Layout.APPEND_RESULT_SIZE),
                    frame.error());
            return LogAppends.result(status, frame);
        } finally {
            frame.give();
        }
    }

    /** Closes the table. Its memory is freed once its cursors are closed too. */
    @Override
    public void close() {
        handle.close();
    }
}
