package io.klog;

import java.time.Duration;

/** Options of {@link Store#topic}. An option that is not set keeps its stored value. */
public final class TopicOptions {
    private final StringBuilder config = new StringBuilder();
    private int partitions;
    private long maxBytes;
    private long maxAgeMs;
    private String groups;

    /** Creates the defaults. */
    public TopicOptions() {
    }

    /**
     * Sets the number of partitions, which cannot change later.
     *
     * @param count 1 by default
     * @return this
     */
    public TopicOptions partitions(int count) {
        partitions = count;
        return this;
    }

    /**
     * Limits the size of all partitions together.
     *
     * @param bytes the limit, or -1 for none
     * @return this
     */
    public TopicOptions maxBytes(long bytes) {
        maxBytes = bytes;
        return this;
    }

    /**
     * Deletes older records, read or not.
     *
     * @param age the limit, or null for none
     * @return this
     */
    public TopicOptions maxAge(Duration age) {
        maxAgeMs = age == null ? -1 : StoreCall.millis(age);
        return this;
    }

    /**
     * Names groups that will subscribe later, so that a queue keeps its records for them.
     *
     * @param names the groups
     * @return this
     */
    public TopicOptions groups(String... names) {
        for (String name : names) {
            if (!name.matches("[^,\0]+")) {
                throw new IllegalArgumentException("invalid group name \"" + name + "\"");
            }
        }
        groups = String.join(",", names);
        return this;
    }

    /**
     * Sets one of Kafka's topic keys.
     *
     * @param key compression.type, compression.*.level, max.message.bytes or delete.retention.ms
     * @param value in Kafka's syntax
     * @return this
     */
    public TopicOptions config(String key, String value) {
        if (!(key + value).matches("[^\n\0]*")) {
            throw new IllegalArgumentException("invalid character in the config " + key);
        }
        config.append(key).append('=').append(value).append('\n');
        return this;
    }

    long in(Frame frame) {
        long options = frame.in(Layout.TOPIC_OPTIONS_SIZE);
        frame.inInt(Layout.TOPIC_OPTIONS_PARTITIONS, partitions);
        frame.inLong(Layout.TOPIC_OPTIONS_MAX_BYTES, maxBytes);
        frame.inLong(Layout.TOPIC_OPTIONS_MAX_AGE_MS, maxAgeMs);
        frame.inLong(Layout.TOPIC_OPTIONS_GROUPS, frame.put(groups));
        frame.inLong(Layout.TOPIC_OPTIONS_CONFIG, frame.put(config.toString()));
        return options;
    }
}
