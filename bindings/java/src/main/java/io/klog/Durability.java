package io.klog;

/** The guarantee that an append provides when it returns. */
public enum Durability {
    /** Written to the page cache, as in Kafka. Survives a process crash. */
    PAGE_CACHE(0),
    /** Synced to disk. Survives power loss. */
    FSYNC(1);

    private final int code;

    Durability(int code) {
        this.code = code;
    }

    /** As in klog.h. */
    int code() {
        return code;
    }
}
