package io.klog;

import java.time.Instant;

/** The options of a {@link TopicCursor}. By default it reads the whole topic, and ends. */
public final class TopicCursorOptions {
    private String group;
    private long fromMs;
    private long untilMs;
    private int flags;
    private Isolation isolation = Isolation.DECIDED;
    private long memoryBytes;

    /** Creates the defaults. */
    public TopicCursorOptions() {
    }

    /**
     * Starts at the commits of a consumer group, for which {@link TopicCursor#commit()} then commits.
     *
     * @param name the group
     * @return this
     */
    public TopicCursorOptions group(String name) {
        if (name != null && name.indexOf(0) >= 0) {
            throw new IllegalArgumentException("the name of the group contains a NUL");
        }
        group = name;
        return this;
    }

    /**
     * Starts a partition that has no commit at its first record with at least this timestamp, instead of its log start offset.
     *
     * @param time the timestamp
     * @return this
     */
    public TopicCursorOptions from(Instant time) {
        fromMs = Math.max(time.toEpochMilli(), 0);
        return this;
    }

    /**
     * Starts a partition that has no commit at its end.
     *
     * @return this
     */
    public TopicCursorOptions fromLatest() {
        fromMs = Layout.OFFSET_LATEST;
        return this;
    }

    /**
     * Ends each partition before its first record with at least this timestamp. Following ends at this time.
     *
     * @param time the timestamp
     * @return this
     */
    public TopicCursorOptions until(Instant time) {
        if (time.toEpochMilli() <= 0) {
            throw new IllegalArgumentException("until is " + time + "; it must be after 1970");
        }
        untilMs = time.toEpochMilli();
        return this;
    }

    /**
     * Lets {@link TopicCursor#poll} wait for new records at the end.
     *
     * @param on true to enable
     * @return this
     */
    public TopicCursorOptions follow(boolean on) {
        flags = on ? flags | Layout.CURSOR_FOLLOW : flags & ~Layout.CURSOR_FOLLOW;
        return this;
    }

    /**
     * Returns the record with the lowest timestamp among those that are next in their partitions. A merge never waits for an idle
     * partition, so a record that arrives late is returned late. By default the partitions take turns.
     *
     * @param on true to enable
     * @return this
     */
    public TopicCursorOptions merge(boolean on) {
        flags = on ? flags | Layout.CURSOR_MERGE : flags & ~Layout.CURSOR_MERGE;
        return this;
    }

    /**
     * Limits how far each partition is read.
     *
     * @param level the default is {@link Isolation#DECIDED}
     * @return this
     */
    public TopicCursorOptions isolation(Isolation level) {
        isolation = level;
        return this;
    }

    /**
     * Bounds the library's buffers for all partitions.
     *
     * @param bytes 0 for the default, 64 MiB
     * @return this
     */
    public TopicCursorOptions memoryBytes(long bytes) {
        if (bytes < 0) {
            throw new IllegalArgumentException("memoryBytes is " + bytes + "; it must not be negative");
        }
        memoryBytes = bytes;
        return this;
    }

    static long in(Frame frame, TopicCursorOptions options) {
        if (options == null) {
            return 0;
        }
        long address = frame.in(Layout.TOPIC_CURSOR_OPTIONS_SIZE);
        frame.inInt(Layout.TOPIC_CURSOR_OPTIONS_FLAGS, options.flags);
        frame.inLong(Layout.TOPIC_CURSOR_OPTIONS_FROM_MS, options.fromMs);
        frame.inLong(Layout.TOPIC_CURSOR_OPTIONS_UNTIL_MS, options.untilMs);
        frame.inLong(Layout.TOPIC_CURSOR_OPTIONS_GROUP, frame.put(options.group));
        frame.inLong(Layout.TOPIC_CURSOR_OPTIONS_MEMORY_BYTES, options.memoryBytes);
        frame.inInt(Layout.TOPIC_CURSOR_OPTIONS_ISOLATION, options.isolation.code());
        return address;
    }
}
