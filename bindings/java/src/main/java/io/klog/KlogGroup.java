package io.klog;

import java.util.Objects;
import java.util.OptionalLong;

/** The position of one consumer group in one log. Thread-safe, and valid while its {@link KlogLog} is open. */
public final class KlogGroup {
    private final KlogLog log;
    private final String name;

    KlogGroup(KlogLog log, String name) {
        this.log = log;
        this.name = Objects.requireNonNull(name, "name");
    }

    /**
     * Opens a cursor at the committed offset. Reading commits nothing: call {@link #commit}.
     *
     * <p>If compaction has removed a tombstone that the group has not read, this call or a read of the cursor throws {@link
     * io.klog.errors.OffsetOutOfRangeException} once. The group keeps its position, but state that was built from the log may still
     * have the key.
     *
     * @param reset what applies without a readable offset
     * @param options the options; null for the defaults
     * @return the cursor, which the caller must close
     */
    public Cursor resume(OffsetReset reset, ReadOptions options) {
        return log.newCursor(Call.number((calls, frame) -> calls.cursorResume(log.id(frame), frame.put(name), frame.length(),
                reset.code, ReadOptions.forCursor(frame, options), frame.number(), frame.error())), options, -1);
    }

    /**
     * Stores the next offset that the group will read.
     *
     * @param nextOffset the offset of the last processed record plus one; at most the log end offset
     * @param durability {@link Durability#FSYNC} also syncs the records below the offset
     */
    public void commit(long nextOffset, Durability durability) {
        Call.run((calls, frame) ->
                calls.groupCommit(log.id(frame), frame.put(name), frame.length(), nextOffset, durability.code(), frame.error()));
    }

    /**
     * Returns the committed offset.
     *
     * @return empty if the group has none
     */
    public OptionalLong committed() {
        long offset = Call.number((calls, frame) ->
                calls.groupFetch(log.id(frame), frame.put(name), frame.length(), frame.number(), frame.error()));
        return offset < 0 ? OptionalLong.empty() : OptionalLong.of(offset);
    }

    /** Durably deletes the committed offset, if there is one. */
    public void delete() {
        Call.run((calls, frame) -> calls.groupDelete(log.id(frame), frame.put(name), frame.length(), frame.error()));
    }
}
