package io.klog;

/** An event of a manager. Fields that do not apply are empty, null or -1. */
public final class KlogEvent {
    private final EventType type;
    private final long timestamp;
    private final String dir;
    private final TopicPartition topicPartition;
    private final String status;
    private final long offset;
    private final long count;
    private final long bytes;
    private final String text;

    /** A line of the stream. */
    KlogEvent(EventType type, long timestamp, String dir, TopicPartition topicPartition, String status, long offset, long count, long bytes, String text) {
        this.type = type;
        this.timestamp = timestamp;
        this.dir = dir;
        this.topicPartition = topicPartition;
        this.status = status;
        this.offset = offset;
        this.count = count;
        this.bytes = bytes;
        this.text = text;
    }

    /**
     * The event type.
     *
     * @return the event type
     */
    public EventType type() {
        return type;
    }

    /**
     * The time, in ms since 1970.
     *
     * @return the time, in ms since 1970
     */
    public long timestamp() {
        return timestamp;
    }

    /**
     * The directory.
     *
     * @return the directory
     */
    public String dir() {
        return dir;
    }

    /**
     * The log.
     *
     * @return the log
     */
    public TopicPartition topicPartition() {
        return topicPartition;
    }

    /**
     * The name of a status.
     *
     * @return the name of a status
     */
    public String status() {
        return status;
    }

    /**
     * An offset; its meaning depends on the type.
     *
     * @return an offset
     */
    public long offset() {
        return offset;
    }

    /**
     * A count; its meaning depends on the type.
     *
     * @return a count
     */
    public long count() {
        return count;
    }

    /**
     * A size in bytes; its meaning depends on the type.
     *
     * @return a size in bytes
     */
    public long bytes() {
        return bytes;
    }

    /**
     * The description.
     *
     * @return the description
     */
    public String text() {
        return text;
    }

    @Override
    public String toString() {
        return "KlogEvent(type=" + type + ", timestamp=" + timestamp + ", dir=" + dir + ", topicPartition=" + topicPartition + ", status=" + status + ", offset=" + offset + ", count=" + count + ", bytes=" + bytes + ", text=" + text + ")";
    }
}
