package io.klog;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** Options for opening log directories. */
public final class KlogManagerOptions {
    final List<byte[]> dirs = new ArrayList<>();
    KlogConfig config;
    int flags;
    int backgroundThreads;
    int recoveryThreads;
    long nowMs;
    long brokerEpoch;
    boolean logWarnings = true;
    KlogLogger logger;

    /**
     * Names the directories. Without any, those of {@code log.dirs} in the configuration are opened.
     *
     * @param dirs log directories
     */
    public KlogManagerOptions(Path... dirs) {
        for (Path dir : Arrays.asList(dirs)) {
            this.dirs.add(PathBytes.of(dir));
        }
    }

    private KlogManagerOptions flag(int flag, boolean on) {
        flags = on ? flags | flag : flags & ~flag;
        return this;
    }

    /**
     * Broker keys, and overrides of topics.
     *
     * @param config a configuration from {@link KlogConfig#broker()}
     * @return this
     */
    public KlogManagerOptions config(KlogConfig config) {
        this.config = config;
        return this;
    }

    /**
     * Has no effect. The defaults that it selected apply to every manager.
     *
     * @param on ignored
     * @return this
     */
    public KlogManagerOptions application(boolean on) {
        return flag(Layout.OPEN_APPLICATION, on);
    }

    /**
     * Creates missing directories. By default they are an error.
     *
     * @param on true to enable
     * @return this
     */
    public KlogManagerOptions createDirs(boolean on) {
        return flag(Layout.OPEN_CREATE_DIRS, on);
    }

    /**
     * Takes no lock and writes nothing, so a running broker may own the directories. Call {@link
     * KlogManager#refresh()} to see its changes.
     *
     * @param on true to enable
     * @return this
     */
    public KlogManagerOptions readOnly(boolean on) {
        return flag(Layout.OPEN_READ_ONLY, on);
    }

    /**
     * Like {@link #readOnly}, which it excludes, but the manager can commit offsets, whether or not the owner is running.
     * {@link KlogGroup#resume} and {@link KlogGroup#commit} lock the group in that log until the manager is closed; any other
     * consumer of it gets a {@link io.klog.errors.KlogBusyException}.
     *
     * @param on true to enable
     * @return this
     */
    public KlogManagerOptions consumer(boolean on) {
        return flag(Layout.OPEN_CONSUMER, on);
    }

    /**
     * Loads high watermarks from the checkpoints; {@link KlogLog#setHighWatermark} moves them. By default they follow
     * the log end. Each log that is opened stores the choice, as with {@link KlogLogOptions#manualHighWatermark}.
     *
     * @param on true to enable
     * @return this
     */
    public KlogManagerOptions highWatermarksFromCheckpoint(boolean on) {
        return flag(Layout.OPEN_HW_FROM_CHECKPOINT, on);
    }

    /**
     * Runs background tasks in library threads. Without them, periodic retention, compaction and background syncs run only
     * when the caller calls {@link KlogManager#tick()}. It is on by default, except with a manual clock or in a manager that only reads.
     *
     * @param on true to enable, false to disable
     * @return this
     */
    public KlogManagerOptions background(boolean on) {
        backgroundThreads = on ? 1 : 0;
        return flag(Layout.OPEN_NO_BACKGROUND, !on);
    }

    /**
     * Logs the manager's warnings to its {@link #logger}. It is on by default. A daemon thread logs
     * them, and {@link KlogManager#close()} waits for it. Without logging, the manager keeps a bounded number of warnings
     * for the first stream from {@link KlogManager#events}.
     *
     * @param on false to disable
     * @return this
     */
    public KlogManagerOptions logWarnings(boolean on) {
        logWarnings = on;
        return this;
    }

    /**
     * Sets where warnings are logged.
     *
     * @param logger null, the default, for the java.util.logging logger {@code io.klog}
     * @return this
     */
    public KlogManagerOptions logger(KlogLogger logger) {
        this.logger = logger;
        return this;
    }

    /**
     * Threads that load and close logs, for each directory.
     *
     * @param threads how many; 0 is {@code num.recovery.threads.per.data.dir}
     * @return this
     */
    public KlogManagerOptions recoveryThreads(int threads) {
        recoveryThreads = threads;
        return this;
    }

    /**
     * Uses a manual clock that only {@link KlogManager#tick(long)} advances.
     *
     * @param nowMs the time, in ms since 1970
     * @return this
     */
    public KlogManagerOptions manualClock(long nowMs) {
        this.nowMs = nowMs;
        return flag(Layout.OPEN_MANUAL_CLOCK, true);
    }

    /**
     * The broker epoch for the clean-shutdown files.
     *
     * @param epoch the epoch
     * @return this
     */
    public KlogManagerOptions brokerEpoch(long epoch) {
        brokerEpoch = epoch;
        return flag(Layout.OPEN_HAS_BROKER_EPOCH, true);
    }
}
