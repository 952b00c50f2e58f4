package io.klog;

import java.util.Collections;
import java.util.Map;
import java.util.TreeMap;

/** Describes a {@link Store}, its topics and their groups. */
public final class StoreStatus {
    private final String[] fields;
    private final Map<String, TopicStatus> topics = new TreeMap<>();

    StoreStatus(String text) {
        String[] store = null;
        for (String[] line : Lines.of(text)) {
            if (line[0].equals("store")) {
                store = line;
            } else if (line[0].equals("topic")) {
                topics.put(Lines.name(line[1]), new TopicStatus(line));
            } else if (line[0].equals("group")) {
                topics.get(Lines.name(line[1])).groups.put(Lines.name(line[2]), new GroupStatus(line));
            }
        }
        fields = store;
    }

    /**
     * The size of the store.
     *
     * @return in bytes
     */
    public long bytes() {
        return Lines.number(fields[1]);
    }

    /**
     * The size limit.
     *
     * @return in bytes; -1 for none
     */
    public long maxBytes() {
        return Lines.number(fields[2]);
    }

    /**
     * The process that executes the operations of all others.
     *
     * @return its id; -1 for none
     */
    public long ownerPid() {
        return Lines.number(fields[3]);
    }

    /**
     * How full the store is. At 1 its limit or its disk refuses sends.
     *
     * @return from 0 to 1; -1 if unknown
     */
    public double fullRatio() {
        long thousandths = Lines.number(fields[4]);
        return thousandths < 0 ? -1 : thousandths / 1000.0;
    }

    /**
     * The topics.
     *
     * @return by name
     */
    public Map<String, TopicStatus> topics() {
        return Collections.unmodifiableMap(topics);
    }

    /**
     * Returns the status as a JSON object, as for a health endpoint. Its keys are the names of the methods of this class, {@link
     * TopicStatus} and {@link GroupStatus} in snake case. A value that is absent is null. Later releases may add keys.
     *
     * @return one line, such as <code>{"bytes":4096,"max_bytes":null,"owner_pid":7,"topics":{},"full_ratio":0.25}</code>
     */
    public String toJson() {
        return new JsonObject().number("bytes", bytes()).number("max_bytes", maxBytes()).number("owner_pid", ownerPid())
                .objects("topics", topics, TopicStatus::json).ratio("full_ratio", fullRatio()).toString();
    }

    @Override
    public String toString() {
        return "StoreStatus(bytes=" + bytes() + ", maxBytes=" + maxBytes() + ", ownerPid=" + ownerPid()
                + ", topics=" + topics() + ", fullRatio=" + fullRatio() + ")";
    }
}
