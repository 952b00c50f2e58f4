package io.klog;

/** The kind of an event. */
public enum EventType {
    /** The stream was full and dropped count events here. Always delivered. */
    LOST(1),
    /** A log was recovered at startup and may have been truncated. */
    RECOVERED(2),
    /** A missing or corrupt index, checkpoint or metadata file was rebuilt. */
    REPAIRED(4),
    /** An unknown file or directory was found and left unchanged. */
    IGNORED(8),
    /** A configuration warning, such as an ignored or adjusted key. */
    CONFIG(16),
    /** A log could not be opened. */
    LOAD_FAILED(32),
    /** A log directory and its logs went offline. */
    DIR_OFFLINE(64),
    /** A log was created. */
    LOG_CREATED(128),
    /** A log was deleted. */
    LOG_DELETED(256),
    /** A segment began at offset. */
    ROLLED(512),
    /** Retention deleted count segments of size bytes; offset is the new log start offset. */
    SEGMENTS_DELETED(1024),
    /** A log was truncated to offset. */
    TRUNCATED(2048),
    /** A log was compacted. */
    CLEANED(4096),
    /** A log was moved to another directory. */
    MOVED(8192),
    /** A background task failed. The text starts with the task's name. */
    TASK_FAILED(16384);

    private final int code;

    EventType(int code) {
        this.code = code;
    }

    /** The bit in klog.h. */
    int code() {
        return code;
    }

    /** The kind that a line names; LOST for one of a later library. */
    static EventType of(String kind) {
        for (EventType type : values()) {
            if (type.name().toLowerCase(java.util.Locale.ROOT).replace('_', '-').equals(kind)) {
                return type;
            }
        }
        return LOST;
    }
}
