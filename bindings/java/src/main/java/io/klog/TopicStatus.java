package io.klog;

import java.util.Collections;
import java.util.Map;
import java.util.TreeMap;

/** Describes a topic in a {@link StoreStatus}. */
public final class TopicStatus {
    final Map<String, GroupStatus> groups = new TreeMap<>();
    private final String[] fields;

    TopicStatus(String[] fields) {
        this.fields = fields;
    }

    /**
     * The kind.
     *
     * @return {@link TopicKind#EXISTING} if no program has declared one
     */
    public TopicKind kind() {
        return TopicKind.named(fields[2]);
    }

    /**
     * The partitions.
     *
     * @return their number
     */
    public int partitions() {
        return Integer.parseInt(fields[3]);
    }

    /**
     * The size of all partitions.
     *
     * @return in bytes
     */
    public long bytes() {
        return Lines.number(fields[4]);
    }

    /**
     * The stored records.
     *
     * @return their number
     */
    public long records() {
        return Lines.number(fields[5]);
    }

    /**
     * The topic's own size limit.
     *
     * @return in bytes; -1 for none
     */
    public long maxBytes() {
        return Lines.number(fields[6]);
    }

    /**
     * The age at which records are deleted.
     *
     * @return in ms; -1 for none
     */
    public long maxAgeMs() {
        return Lines.number(fields[7]);
    }

    /**
     * Why the topic's calls fail.
     *
     * @return empty if they do not
     */
    public String error() {
        return fields[8];
    }

    /**
     * The groups.
     *
     * @return by name
     */
    public Map<String, GroupStatus> groups() {
        return Collections.unmodifiableMap(groups);
    }

    JsonObject json() {
        return new JsonObject().text("kind", fields[2]).number("partitions", partitions()).number("bytes", bytes())
                .number("records", records()).number("max_bytes", maxBytes()).number("max_age_ms", maxAgeMs()).text("error", error())
                .objects("groups", groups, GroupStatus::json);
    }

    @Override
    public String toString() {
        return "TopicStatus(kind=" + kind() + ", partitions=" + partitions() + ", bytes=" + bytes()
                + ", records=" + records() + ", maxBytes=" + maxBytes() + ", maxAgeMs=" + maxAgeMs()
                + ", error=" + error() + ", groups=" + groups() + ")";
    }
}
