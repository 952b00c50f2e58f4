package io.klog;

import java.time.Duration;

/** Options of {@link Store#open}. */
public final class StoreOptions {
    boolean logWarnings = true;
    KlogLogger logger;
    Duration openTimeout;
    private int flags = Layout.STORE_EVENTS;
    private long maxBytes;

    /** Creates the defaults. */
    public StoreOptions() {
    }

    /**
     * Sets the size limit. It is stored, and the default keeps the stored one.
     *
     * @param bytes at least 1 MiB, or -1 for no limit
     * @return this
     */
    public StoreOptions maxBytes(long bytes) {
        maxBytes = bytes;
        return this;
    }

    /**
     * Lets sends return before they are synced, which follows within 100 ms.
     *
     * @param on true to enable
     * @return this
     */
    public StoreOptions deferSync(boolean on) {
        flags = on ? flags | Layout.STORE_DEFER_SYNC : flags & ~Layout.STORE_DEFER_SYNC;
        return this;
    }

    /**
     * Allows only gets and subscriptions without a group.
     *
     * @param on true to enable
     * @return this
     */
    public StoreOptions readOnly(boolean on) {
        flags = on ? flags | Layout.STORE_READ_ONLY : flags & ~Layout.STORE_READ_ONLY;
        return this;
    }

    /**
     * Keeps other processes from opening the store.
     *
     * @param on true to enable
     * @return this
     */
    public StoreOptions exclusive(boolean on) {
        flags = on ? flags | Layout.STORE_EXCLUSIVE : flags & ~Layout.STORE_EXCLUSIVE;
        return this;
    }

    /**
     * Drops corrupt ranges during recovery, instead of failing their topic.
     *
     * @param on true to enable
     * @return this
     */
    public StoreOptions salvage(boolean on) {
        flags = on ? flags | Layout.STORE_SALVAGE : flags & ~Layout.STORE_SALVAGE;
        return this;
    }

    /**
     * Sets whether warnings go to the {@link #logger}.
     *
     * @param on true by default
     * @return this
     */
    public StoreOptions logWarnings(boolean on) {
        logWarnings = on;
        return this;
    }

    /**
     * Sets where warnings and the exceptions of handlers are logged.
     *
     * @param logger null, the default, for the java.util.logging logger {@code io.klog}
     * @return this
     */
    public StoreOptions logger(KlogLogger logger) {
        this.logger = logger;
        return this;
    }

    /**
     * Limits how long opening waits while the klog command has the directory.
     *
     * @param timeout null, the default, for no limit
     * @return this
     */
    public StoreOptions openTimeout(Duration timeout) {
        openTimeout = timeout;
        return this;
    }

    long in(Frame frame) {
        long options = frame.in(Layout.STORE_OPTIONS_SIZE);
        frame.inInt(Layout.STORE_OPTIONS_FLAGS, flags);
        frame.inLong(Layout.STORE_OPTIONS_MAX_BYTES, maxBytes);
        return options;
    }
}
