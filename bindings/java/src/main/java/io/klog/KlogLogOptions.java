package io.klog;

import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.UUID;

/** Options for opening a log. */
public final class KlogLogOptions {
    /** Creates the defaults: the log must exist, and keeps its configuration. */
    static final KlogLogOptions DEFAULT = new KlogLogOptions();

    int flags;
    byte[] topicId = new byte[16];
    KlogConfig config;
    byte[] dir;

    /** Creates the defaults: the log must exist, and keeps its configuration. */
    public KlogLogOptions() {
    }

    /**
     * Creates the log if it does not exist.
     *
     * @param on true to enable
     * @return this
     */
    public KlogLogOptions create(boolean on) {
        flags = on ? flags | Layout.LOG_CREATE : flags & ~Layout.LOG_CREATE;
        return this;
    }

    /**
     * Creates the log as {@link #create} does, but also while a log directory is offline. Without this option, creation then throws
     * {@link io.klog.errors.KafkaStorageException}, because the log may be in that directory.
     *
     * <p>The caller guarantees that no earlier run has created the log, or tried to, unless it was deleted since. Otherwise the log
     * may exist twice when the directory is back. Pass the topic's {@link #config} too, because its stored overrides may be offline.
     *
     * @param on true to enable
     * @return this
     */
    public KlogLogOptions isNew(boolean on) {
        flags = on ? flags | Layout.LOG_NEW : flags & ~Layout.LOG_NEW;
        return this;
    }

    /**
     * The topic's id: a log that has another one is refused.
     *
     * @param id the id
     * @return this
     */
    public KlogLogOptions topicId(UUID id) {
        topicId = bytesOf(id);
        flags |= Layout.LOG_HAS_TOPIC_ID;
        return this;
    }

    /**
     * Replaces the topic's overrides.
     *
     * @param config a configuration from {@link KlogConfig#topic()}
     * @return this
     */
    public KlogLogOptions config(KlogConfig config) {
        this.config = config;
        return this;
    }

    /**
     * Sets the directory in which to create the log. The default is the one with the fewest logs, or the next if that fails.
     * This replaces an earlier {@link #directoryId}.
     *
     * @param dir one of the manager's directories
     * @return this
     */
    public KlogLogOptions dir(Path dir) {
        this.dir = PathBytes.of(dir);
        flags &= ~Layout.LOG_DIR_ID;
        return this;
    }

    /**
     * Selects the directory in which to create the log by its id. As in Kafka, an id that no directory has is ignored.
     * This replaces an earlier {@link #dir}.
     *
     * @param id the {@link LogDir#id()} of one of the manager's directories
     * @return this
     */
    public KlogLogOptions directoryId(UUID id) {
        dir = bytesOf(id);
        flags |= Layout.LOG_DIR_ID;
        return this;
    }

    /**
     * Lets the caller move the high watermark with {@link KlogLog#setHighWatermark}. It resumes from its checkpoint,
     * clamped to the log, or from the log start if it has none. A log that klog has created stores the choice, and every later
     * open honours it, with or without this option, until {@link KlogLog#releaseHighWatermark}.
     *
     * @param on true to enable
     * @return this
     */
    public KlogLogOptions manualHighWatermark(boolean on) {
        flags = on ? flags | Layout.LOG_MANUAL_HW : flags & ~Layout.LOG_MANUAL_HW;
        return this;
    }

    private static byte[] bytesOf(UUID id) {
        return ByteBuffer.allocate(16).putLong(id.getMostSignificantBits()).putLong(id.getLeastSignificantBits()).array();
    }
}
