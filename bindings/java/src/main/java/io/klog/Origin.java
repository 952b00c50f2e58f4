package io.klog;

/** The origin of an append, which determines how it is validated. */
public enum Origin {
    /** A client: offsets are assigned. */
    CLIENT(0),
    /**
     * A follower: offsets are kept. As in Kafka, it is not fenced: a batch with an older epoch removes the later
     * epochs.
     */
    REPLICATION(1),
    /** A transaction or group coordinator. */
    COORDINATOR(2),
    /** The leader of a Raft log. It is fenced like a client, and every batch must carry the append's leader epoch. */
    RAFT_LEADER(3);

    private final int code;

    Origin(int code) {
        this.code = code;
    }

    /** As in klog.h. */
    int code() {
        return code;
    }
}
