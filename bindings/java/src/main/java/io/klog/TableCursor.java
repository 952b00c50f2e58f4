package io.klog;

import java.util.Iterator;
import java.util.NoSuchElementException;

/**
 * Returns one record for each key that a table had when the cursor was opened. For a key that changes meanwhile it returns
 * the old record or a newer one, or none if the key was deleted. Not thread-safe.
 */
public final class TableCursor implements AutoCloseable, Iterable<TableRecord> {
    private final Handle handle;
    private TableRecord ahead;

    TableCursor(Handle.Children siblings, long id) {
        handle = Handle.reclaimable(this, id, siblings, cursor -> Library.calls().tableCursorClose(cursor));
    }

    /** The handle, which is not reclaimed during the frame's call. */
    private long id(Frame frame) {
        frame.keep(this);
        return handle.id;
    }

    /**
     * Returns the next record.
     *
     * @return the record; null after the last one
     */
    public TableRecord next() {
        TableRecord record = peek();
        ahead = null;
        return record;
    }

    private TableRecord peek() {
        if (ahead == null) {
            ahead = TableRecord.read((frame, buffer, out) ->
                    Library.calls().tableCursorNext(id(frame), buffer.address, buffer.capacity(), 0, out, frame.error()));
        }
        return ahead;
    }

    /** Iterates over the remaining records. */
    @Override
    public Iterator<TableRecord> iterator() {
        return new Iterator<TableRecord>() {
            @Override
            public boolean hasNext() {
                return peek() != null;
            }

            @Override
            public TableRecord next() {
                if (!hasNext()) {
                    throw new NoSuchElementException();
                }
                return TableCursor.this.next();
            }
        };
    }

    /** Frees the cursor's list of keys. */
    @Override
    public void close() {
        handle.close();
    }
}
