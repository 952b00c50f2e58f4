package io.klog;

import java.util.Arrays;

/** How long a topic of a {@link Store} keeps a record. */
public enum TopicKind {
    /** Accepts a topic of any kind, and does not create one. */
    EXISTING(Layout.TOPIC_EXISTING),
    /** Keeps a record until every group has acknowledged it. */
    QUEUE(Layout.TOPIC_QUEUE),
    /** Deletes its oldest records when space is needed. The topic or the store needs a size limit. */
    RING(Layout.TOPIC_RING),
    /** Keeps every record. */
    HISTORY(Layout.TOPIC_HISTORY),
    /** Keeps the latest record of each key. */
    TABLE(Layout.TOPIC_TABLE);

    final int code;

    TopicKind(int code) {
        this.code = code;
    }

    static TopicKind named(String name) {
        return Arrays.stream(values()).filter(kind -> kind.name().equalsIgnoreCase(name)).findAny().orElse(EXISTING);
    }
}
