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
     * The topic's id: a log that has another one is refused.
     *
     * @param id the id
     * @return this
     */
    public KlogLogOptions topicId(UUID id) {
        topicId = ByteBuffer.allocate(16).putLong(id.getMostSignificantBits()).putLong(id.getLeastSignificantBits()).array();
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
     * Sets the directory in which to create the log. The default is the one with the fewest logs.
     *
     * @param dir one of the manager's directories
     * @return this
     */
    public KlogLogOptions dir(Path dir) {
        this.dir = PathBytes.of(dir);
        return this;
    }

    /**
     * Lets the caller move the high watermark with {@link KlogLog#setHighWatermark}. It resumes from its checkpoint,
     * clamped to the log, or from the log start if it has none. Opening the log with neither this nor
     * {@link KlogManagerOptions#highWatermarksFromCheckpoint} raises it to the log end for good. A log that klog has created
     * stores the choice, so that retention and compaction keep to the checkpoint until it is opened again.
     *
     * @param on true to enable
     * @return this
     */
    public KlogLogOptions manualHighWatermark(boolean on) {
        flags = on ? flags | Layout.LOG_MANUAL_HW : flags & ~Layout.LOG_MANUAL_HW;
        return this;
    }
}
