package io.klog;

import java.util.Objects;

/** The committed offset of a consumer group in one partition. */
public final class GroupOffset {
    private final String group;
    private final TopicPartition topicPartition;
    private final long offset;
    private final long logEndOffset;

    /** Parses a line of klog_group_list, in which "-" is a name and not a missing field. */
    GroupOffset(String[] fields) {
        group = fields[0].isEmpty() ? "-" : fields[0];
        topicPartition = new TopicPartition(fields[1].isEmpty() ? "-" : fields[1], Integer.parseInt(fields[2]));
        offset = Long.parseLong(fields[3]);
        logEndOffset = Long.parseLong(fields[4]);
    }

    /**
     * The group.
     *
     * @return its name
     */
    public String group() {
        return group;
    }

    /**
     * The partition that it consumes.
     *
     * @return the topic and number
     */
    public TopicPartition topicPartition() {
        return topicPartition;
    }

    /**
     * The committed offset.
     *
     * @return the next offset that the group will read
     */
    public long offset() {
        return offset;
    }

    /**
     * The log end offset. The lag is this minus {@link #offset()}.
     *
     * @return -1 if the manager does not have the partition
     */
    public long logEndOffset() {
        return logEndOffset;
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof GroupOffset)) {
            return false;
        }
        GroupOffset that = (GroupOffset) other;
        return Objects.equals(group, that.group) && Objects.equals(topicPartition, that.topicPartition)
                && offset == that.offset && logEndOffset == that.logEndOffset;
    }

    @Override
    public int hashCode() {
        return Objects.hash(group, topicPartition, offset, logEndOffset);
    }

    @Override
    public String toString() {
        return "GroupOffset(" + group + ", " + topicPartition + ", offset=" + offset + ", logEndOffset=" + logEndOffset + ")";
    }
}
