package io.klog;

import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;

/**
 * A set of open log directories, locked until {@link #close()} unless they are read-only. Thread-safe, even against a
 * concurrent close. Later calls throw {@link io.klog.errors.KlogClosedException}.
 */
public final class KlogManager implements AutoCloseable {
    private final long id;

    /** Those that are open: a close appends what they hold. */
    private final Set<Appender> appenders = ConcurrentHashMap.newKeySet();
    final Waits waits;
    final GroupCommit.OfManager groupCommits = new GroupCommit.OfManager();
    /** Completes with the failure of the close, or with null. It exists only if a close has timed out before the library's began. */
    private volatile CompletableFuture<KlogException> lateClose;
    /** Counts the calls that may have truncated a log, so that cursors check their buffers. */
    final AtomicLong truncations = new AtomicLong();
    /** Logs, cursors and event streams that are open. */
    final Handle.Children children = new Handle.Children();
    private final Handle handle;
    private final CloseLock closeLock = new CloseLock();
    /** Whether a close that was limited has not ended. */
    private final AtomicBoolean isEnding = new AtomicBoolean();
    /** Null if warnings are not logged. */
    private final Warnings warnings;

    private KlogManager(long id, boolean readOnly, Warnings warnings) {
        this.id = id;
        handle = new Handle(this, id, null, manager -> { });
        waits = new Waits(id, readOnly);
        this.warnings = warnings;
        if (warnings != null) {
            handle.whenCollected(warnings::stop);
        }
    }

    /**
     * Opens log directories: locks them, and loads and recovers every log in them. A log that cannot be opened is a line of
     * {@link #report()}; the others are served. Warnings go to the logger {@code io.klog}; see {@link KlogManagerOptions#logWarnings}.
     *
     * @param options the directories and options
     * @return the new object, which the caller must close
     */
    public static KlogManager open(KlogManagerOptions options) {
        long config = KlogConfig.open(options.config);
        Frame frame = Frame.take();
        try {
            long[] dirs = new long[options.dirs.size()];
            for (int i = 0; i < dirs.length; i++) {
                dirs[i] = frame.put(options.dirs.get(i));
            }
            long list = dirs.length == 0 ? 0 : frame.putAddresses(dirs);
            long in = frame.in(Layout.MANAGER_OPTIONS_SIZE);
            // Warnings go to the logger instead of standard error.
            frame.inInt(Layout.MANAGER_OPTIONS_FLAGS, options.flags | Layout.OPEN_QUIET);
            frame.inLong(Layout.MANAGER_OPTIONS_DIRS, list);
            frame.inLong(Layout.MANAGER_OPTIONS_DIR_COUNT, dirs.length);
            frame.inLong(Layout.MANAGER_OPTIONS_CONFIG, config);
            frame.inInt(Layout.MANAGER_OPTIONS_BACKGROUND_THREADS, options.backgroundThreads);
            frame.inInt(Layout.MANAGER_OPTIONS_RECOVERY_THREADS, options.recoveryThreads);
            frame.inLong(Layout.MANAGER_OPTIONS_NOW_MS, options.nowMs);
            frame.inLong(Layout.MANAGER_OPTIONS_BROKER_EPOCH, options.brokerEpoch);
            frame.check(Library.calls().managerOpen(in, frame.number(), frame.error()));
            long id = frame.numberValue();
            boolean readOnly = (options.flags & (Layout.OPEN_READ_ONLY | Layout.OPEN_CONSUMER)) != 0;
            return new KlogManager(id, readOnly, options.logWarnings ? Warnings.start(id, readOnly, Loggers.of(options.logger)) : null);
        } finally {
            frame.give();
            KlogConfig.close(config);
        }
    }

    /**
     * Opens log directories in another thread. Recovery can take minutes; see {@link #openProgress}.
     *
     * @param options the directories and options
     * @param executor the executor that runs the call
     * @return a future of the manager, which the caller must close
     */
    public static CompletableFuture<KlogManager> openAsync(KlogManagerOptions options, Executor executor) {
        return CompletableFuture.supplyAsync(() -> open(options), executor);
    }

    /**
     * Opens directories with the default options, creating them if necessary.
     *
     * @param dirs log directories
     * @return the new object, which the caller must close
     */
    public static KlogManager open(Path... dirs) {
        return open(new KlogManagerOptions(dirs).createDirs(true));
    }

    /**
     * Returns the progress of an {@link #open} that is running in another thread.
     *
     * @param dir the path as it was passed to that call
     * @return null if this process is not loading the directory
     */
    public static OpenProgress openProgress(Path dir) {
        Frame frame = Frame.take();
        try {
            long path = frame.put(PathBytes.of(dir));
            int status = Library.calls().managerOpenProgress(
                    path, frame.length(), frame.out(Layout.OPEN_PROGRESS_SIZE), 0, 0, 0, frame.error());
            if (status == Status.END.code()) {
                return null;
            }
            frame.check(status);
            return new OpenProgress(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Opens an existing log.
     *
     * @param topicPartition the partition
     * @return the new object, which the caller must close
     */
    public KlogLog log(TopicPartition topicPartition) {
        return log(topicPartition, null);
    }

    /**
     * Opens a log, creating it if necessary.
     *
     * @param topic its topic
     * @param partition its number
     * @return the new object, which the caller must close
     */
    public KlogLog logOrCreate(String topic, int partition) {
        return log(new TopicPartition(topic, partition), new KlogLogOptions().create(true));
    }

    /**
     * Opens a log.
     *
     * @param topicPartition the partition
     * @param options the options; null for the defaults
     * @return the new object, which the caller must close
     */
    public KlogLog log(TopicPartition topicPartition, KlogLogOptions options) {
        KlogLogOptions o = options == null ? KlogLogOptions.DEFAULT : options;
        long config = KlogConfig.open(o.config);
        Frame frame = Frame.take();
        try {
            long dir = frame.put(o.dir);
            long dirLength = frame.length();
            long topic = frame.put(topicPartition.topic());
            long topicLength = frame.length();
            long in = frame.in(Layout.LOG_OPTIONS_SIZE);
            frame.inInt(Layout.LOG_OPTIONS_FLAGS, o.flags);
            frame.inBytes(Layout.LOG_OPTIONS_TOPIC_ID, o.topicId);
            frame.inLong(Layout.LOG_OPTIONS_CONFIG, config);
            frame.inLong(Layout.LOG_OPTIONS_DIR, dir);
            frame.inLong(Layout.LOG_OPTIONS_DIR_LEN, dirLength);
            frame.check(Library.calls().logOpen(
                    id, topic, topicLength, topicPartition.partition(), in, frame.number(), frame.error()));
            return new KlogLog(this, topicPartition, frame.numberValue());
        } finally {
            if (o.config != null) {
                groupCommits.noteConfigChange();
            }
            frame.give();
            KlogConfig.close(config);
        }
    }

    /** Tells the cursors that a log may have been truncated. */
    void noteTruncation() {
        truncations.incrementAndGet();
        waits.recheckCursors();
    }

    /** Notes an appender, to be closed before this is. */
    Appender keep(Appender appender) {
        appenders.add(appender);
        return appender;
    }

    void forget(Appender appender) {
        appenders.remove(appender);
    }

    /**
     * Appends to many logs in one call, in order. A failure does not stop the rest.
     *
     * @param items each a batch of its own, as {@link KlogLog#append(RecordBatchBuilder, AppendOptions)} would append it
     * @param options the options for all items; null for the defaults
     * @return the result of each item
     */
    public List<AppendOutcome> appendAll(List<AppendItem> items, AppendOptions options) {
        return PackedItems.append(id, items, options);
    }

    static String text(TextOf call) {
        Frame frame = Frame.take();
        try {
            return frame.read((buffer, capacity, needed) -> call.into(buffer, capacity, needed, frame.error()));
        } finally {
            frame.give();
        }
    }

    /** A call whose output is a text. */
    interface TextOf {
        int into(long buffer, long capacity, long needed, long error);
    }

    /**
     * Lists all logs, including those that failed to load.
     *
     * @return sorted
     */
    public List<LogListing> logs() {
        List<LogListing> logs = new ArrayList<>();
        for (String[] f : Lines.of(text((b, cap, n, err) -> Library.calls().managerList(id, b, cap, n, err)))) {
            logs.add(new LogListing(TopicPartition.parse(f[0]), f[1], f[2], f[3].isEmpty(), f[3].equals("failed")));
        }
        return logs;
    }

    /**
     * Returns the load report: what startup found and repaired.
     *
     * @return sorted by directory and log
     */
    public List<ReportLine> report() {
        return ReportLine.parse(text((b, cap, n, err) -> Library.calls().managerReport(id, b, cap, n, err)));
    }

    /**
     * Lists the committed offsets of all consumer groups.
     *
     * @return sorted by group and partition
     */
    public List<GroupOffset> groupOffsets() {
        List<GroupOffset> offsets = new ArrayList<>();
        for (String[] fields : Lines.of(text((b, cap, n, err) -> Library.calls().groupList(id, b, cap, n, err)))) {
            offsets.add(new GroupOffset(fields));
        }
        return offsets;
    }

    /**
     * The directories.
     *
     * @return the directories, by index
     */
    public List<LogDir> dirs() {
        List<LogDir> dirs = new ArrayList<>();
        for (int index = 0;; index++) {
            int number = index;
            int[] state = new int[1];
            Frame frame = Frame.take();
            try {
                // The state comes out where no text does.
                long stateAt = frame.out(8);
                String path = frame.read((buffer, capacity, needed) -> {
                    int status = Library.calls().managerDirInfo(id, number, buffer, capacity, needed, stateAt, frame.error());
                    state[0] = frame.outInt(0);
                    return status;
                });
                dirs.add(new LogDir(number, path, Status.of(state[0]), directoryId(frame, number)));
            } catch (KlogException end) {
                if (end.status() == Status.END) {
                    return dirs;
                }
                throw end;
            } finally {
                frame.give();
            }
        }
    }

    /** Returns null if the directory has no id. */
    private UUID directoryId(Frame frame, int index) {
        frame.check(Library.calls().managerDirId(id, index, frame.out(16), frame.error()));
        ByteBuffer bytes = ByteBuffer.wrap(frame.outBytes(0, 16));
        long high = bytes.getLong();
        long low = bytes.getLong();
        return high == 0 && low == 0 ? null : new UUID(high, low);
    }

    /**
     * Returns the manager's statistics, including the work done by recovery.
     *
     * @return a snapshot
     */
    public ManagerInfo info() {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().managerGetInfo(id, frame.out(Layout.MANAGER_INFO_SIZE), frame.error()));
            return new ManagerInfo(frame);
        } finally {
            frame.give();
        }
    }

    /** Refreshes a read-only manager with the owner's changes. Does nothing on a writable manager. */
    public void refresh() {
        refresh(null);
    }

    void refresh(KlogLog only) {
        try {
            Call.run((calls, frame) -> calls.managerRefresh(id, only == null ? 0 : only.id(frame), frame.error()));
        } finally {
            truncations.incrementAndGet();
        }
    }

    /**
     * Applies the stated retention limits now.
     *
     * @param only this log; null for all that are managed and not compacted
     * @param dryRun true to only report what would be deleted
     * @return what was deleted
     */
    public RetainResult retain(KlogLog only, boolean dryRun) {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().retain(id, only == null ? 0 : only.id(frame), dryRun ? Layout.DRY_RUN : 0,
                    frame.out(Layout.RETAIN_RESULT_SIZE), frame.error()));
            return new RetainResult(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Compacts now.
     *
     * @param only the log to compact in one pass; null for all managed logs that are dirty enough, dirtiest first
     * @param options the options; null for the defaults
     * @return the compaction statistics
     */
    public CleanResult clean(KlogLog only, CleanOptions options) {
        Frame frame = Frame.take();
        try {
            long in = CleanOptions.in(frame, options);
            frame.check(Library.calls().clean(
                    id, only == null ? 0 : only.id(frame), in, frame.out(Layout.CLEAN_RESULT_SIZE), frame.error()));
            return new CleanResult(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Reads a partition or a whole topic, and indexes its keys in memory.
     *
     * @param topic the topic
     * @param partition the partition, or {@link KlogTable#ALL_PARTITIONS}
     * @param options the options; null for the defaults
     * @return the new object, which the caller must close
     */
    public KlogTable table(String topic, int partition, TableOptions options) {
        return new KlogTable(children, Call.number((calls, frame) -> calls.tableOpen(
                id, frame.put(topic), frame.length(), partition, TableOptions.in(frame, options), frame.number(), frame.error())));
    }

    /**
     * Opens a cursor over all partitions of a topic.
     *
     * @param topic a topic with at least one partition
     * @param options null for the defaults
     * @return the new object, which the caller must close
     */
    public TopicCursor topicCursor(String topic, TopicCursorOptions options) {
        return new TopicCursor(children, Call.number((calls, frame) -> calls.topicCursorOpen(
                id, frame.put(topic), frame.length(), TopicCursorOptions.in(frame, options), frame.number(), 0, frame.error())));
    }

    /**
     * Returns an empty batch for atomic writes.
     *
     * @return the new object, which the caller must close
     */
    public WriteBatch writeBatch() {
        return new WriteBatch(children, Call.number((calls, frame) -> calls.writeBatchOpen(id, frame.number(), frame.error())));
    }

    /** Syncs every log to disk. */
    public void flushAll() {
        Call.run((calls, frame) -> calls.flushAll(id, 0, frame.error()));
    }

    /**
     * Writes checkpoints of all directories now, always including the high watermarks.
     *
     * @param which the checkpoint files to write
     */
    public void checkpoint(EnumSet<CheckpointType> which) {
        int bits = (which.contains(CheckpointType.RECOVERY_POINT) ? Layout.CHECKPOINT_RECOVERY_POINT : 0)
                | (which.contains(CheckpointType.LOG_START) ? Layout.CHECKPOINT_LOG_START : 0);
        Call.run((calls, frame) -> calls.checkpoint(id, bits, frame.error()));
    }

    /**
     * Runs the background tasks that are due: retention, compaction, flushes, checkpoints and file removal. A later
     * append can make a flush due before the returned time, so call this at least once a second, or as often as {@code flush.ms}.
     *
     * @return what was done, and when to call again
     */
    public TickResult tick() {
        return tick(-1);
    }

    /**
     * Sets the manual clock ({@link KlogManagerOptions#manualClock}) and runs the tasks that are due. With the system
     * clock, call {@link #tick()}: any time but -1 throws {@link io.klog.errors.InvalidArgumentException}.
     *
     * @param nowMs the time, in ms since 1970; -1 leaves it
     * @return what was done, and when to call again
     */
    public TickResult tick(long nowMs) {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().tick(id, nowMs, 0, frame.out(Layout.TICK_RESULT_SIZE), frame.error()));
            return new TickResult(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Returns one total for each metric. {@link #metricSamples()} has the values of each partition and group.
     *
     * @return all of them
     */
    public List<Metric> metrics() {
        return metrics(null);
    }

    /**
     * Returns every value with its {@linkplain Metric#labels() labels}: one for each directory, topic, partition or group.
     *
     * @return the values, of which several may have the same name
     */
    public List<Metric> metricSamples() {
        List<Metric> totals = metrics();
        List<Metric> samples = new ArrayList<>();
        for (String[] fields : listMetrics(0)) {
            Metric of = totals.get(Integer.parseInt(fields[0]));
            samples.add(new Metric(of.name(), of.unit(), of.help(), of.type(), Long.parseUnsignedLong(fields[1]), labels(fields)));
        }
        return samples;
    }

    private List<String[]> listMetrics(long only) {
        return Lines.of(text((b, cap, n, err) -> Library.calls().metricsList(id, only, b, cap, n, err)));
    }

    private static Map<String, String> labels(String[] fields) {
        Map<String, String> labels = new LinkedHashMap<>();
        for (int i = 2; i + 1 < fields.length; i += 2) {
            // Here "-" is a name, not a missing field.
            labels.put(fields[i], fields[i + 1].isEmpty() ? "-" : fields[i + 1]);
        }
        return labels;
    }

    List<Metric> metrics(KlogLog only) {
        Backend calls = Library.calls();
        Frame frame = Frame.take();
        try {
            Map<Integer, Map<String, String>> scopes = new HashMap<>();
            if (only != null) {
                for (String[] fields : listMetrics(only.id(frame))) {
                    Map<String, String> labels = labels(fields);
                    labels.keySet().retainAll(Arrays.asList("topic", "partition"));
                    scopes.put(Integer.valueOf(fields[0]), labels);
                }
            }
            DirectBuffer values = frame.bulk(512 * 8);
            frame.check(calls.metricsRead(id, only == null ? 0 : only.id(frame), values.address, values.capacity() / 8,
                    frame.number(), frame.error()));
            int count = (int) frame.numberValue();
            List<Metric> metrics = new ArrayList<>(count);
            for (int i = 0; i < count; i++) {
                frame.check(calls.metricDescribe(i, frame.out(Layout.METRIC_SIZE), frame.error()));
                metrics.add(new Metric(calls.text(frame.outLong(Layout.METRIC_NAME)),
                        calls.text(frame.outLong(Layout.METRIC_UNIT)), calls.text(frame.outLong(Layout.METRIC_HELP)),
                        MetricType.values()[frame.outInt(Layout.METRIC_TYPE)], values.bytes.getLong(i * 8),
                        scopes.getOrDefault(i, Collections.emptyMap())));
            }
            return metrics;
        } finally {
            frame.give();
        }
    }

    /**
     * All metrics as text for a scraper, in the format of OpenMetrics.
     *
     * @return the text
     */
    public String metricsText() {
        return text((b, cap, n, err) -> Library.calls().metricsText(id, Layout.METRICS_OPENMETRICS, b, cap, n, err));
    }

    /**
     * Opens an event stream, which starts with the load report. When full, it drops and counts new events.
     *
     * @param kinds the event types to deliver
     * @param capacity how many events it holds; 0 for 1024
     * @return the new object, which the caller must close
     */
    public EventStream events(EnumSet<EventType> kinds, int capacity) {
        long mask = 0;
        for (EventType kind : kinds) {
            mask |= kind.code();
        }
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().eventsOpen(id, mask, capacity, frame.number(), 0, frame.error()));
            return new EventStream(children, frame.numberValue());
        } finally {
            frame.give();
        }
    }

    /**
     * Atomically changes dynamic broker keys.
     *
     * @param changes a configuration from {@link KlogConfig#broker()} with nothing but the keys to change
     */
    public void configure(KlogConfig changes) {
        long config = changes.open();
        try {
            Call.run((calls, frame) -> calls.managerSetConfig(id, config, frame.error()));
        } finally {
            KlogConfig.close(config);
        }
    }

    /**
     * Reloads a log that failed to load.
     *
     * @param topicPartition the partition
     */
    public void retry(TopicPartition topicPartition) {
        Call.run((calls, frame) -> {
            long topic = frame.put(topicPartition.topic());
            return calls.logRetry(id, topic, frame.length(), topicPartition.partition(), frame.error());
        });
    }

    /**
     * Drops one of the copies of a partition that was found in several directories.
     *
     * @param topicPartition the partition
     * @param dropDir the index of the directory whose copy is deleted
     */
    public void resolve(TopicPartition topicPartition, int dropDir) {
        Call.run((calls, frame) -> {
            long topic = frame.put(topicPartition.topic());
            return calls.managerResolve(id, topic, frame.length(), topicPartition.partition(), dropDir, frame.error());
        });
    }

    /**
     * Promotes the future log of an unfinished move whose source is lost.
     *
     * @param topicPartition the partition
     */
    public void promote(TopicPartition topicPartition) {
        Call.run((calls, frame) -> {
            long topic = frame.put(topicPartition.topic());
            return calls.logPromote(id, topic, frame.length(), topicPartition.partition(), frame.error());
        });
    }

    /**
     * Writes a directory's meta.properties, so that a broker of that cluster accepts it.
     *
     * @param dir the directory's number
     * @param clusterId the cluster
     * @param nodeId the broker
     */
    public void createMeta(int dir, String clusterId, int nodeId) {
        Call.run((calls, frame) -> {
            long cluster = frame.put(clusterId);
            return calls.metaCreate(id, dir, cluster, frame.length(), nodeId, 0, frame.error());
        });
    }

    /**
     * Shuts down cleanly: drains appenders, flushes logs, writes checkpoints and unlocks the directories. Running
     * calls finish first, and waiting calls fail. Open logs, cursors and event streams are closed. The manager is
     * closed even if this throws. A second close waits for the first, and does nothing. All warnings are logged before
     * this returns.
     */
    @Override
    public void close() {
        shutDown(Deadline.in(null), () -> close(-1));
    }

    /** Runs a close, then waits for the last warnings. It waits without the lock, because a log handler may call close. */
    private boolean shutDown(Deadline deadline, BooleanSupplier close) {
        boolean isClosed;
        boolean isLogged;
        try {
            isClosed = closeLock.run(deadline, close);
        } finally {
            isLogged = warnings == null || warnings.awaitIfStopped(deadline);
        }
        return isClosed && isLogged;
    }

    /**
     * Like {@link #close()}, with a timeout that starts after the appenders are drained. On timeout the shutdown
     * continues; call either method again to wait for it.
     *
     * @param timeout how long to wait
     * @return whether the shutdown is complete
     */
    public boolean close(Duration timeout) {
        Deadline deadline = Deadline.in(timeout.isNegative() ? Duration.ZERO : timeout);
        return shutDown(deadline, () -> close(deadline.leftMs()));
    }

    private boolean close(long timeoutMs) {
        KlogException failure = null;
        if (handle.close()) {
            for (Appender appender : appenders) {
                try {
                    appender.close();
                } catch (KlogException refused) {
                    failure = failure == null ? refused : failure;
                }
            }
        } else if (!isEnding.compareAndSet(true, false)) {
            return true;
        }
        boolean isDone = end(0, timeoutMs);
        if (failure != null) {
            throw failure;
        }
        return isDone;
    }

    /**
     * Closes without writing anything, like a crash; the next open runs recovery. Queued records of appenders are
     * dropped.
     */
    public void abandon() {
        shutDown(Deadline.in(null), () -> {
            if (!handle.close()) {
                return true;
            }
            for (Appender appender : appenders) {
                appender.discard();
            }
            return end(Layout.CLOSE_ABANDON, -1);
        });
    }

    private boolean end(int flags, long timeoutMs) {
        Deadline deadline = Deadline.in(timeoutMs < 0 ? null : Duration.ofMillis(timeoutMs));
        if (lateClose == null && !groupCommits.close(deadline)) {
            lateClose = closeAfterFlushes(flags);
        }
        try {
            if (lateClose == null) {
                Call.run((calls, frame) -> calls.managerClose(id, flags, deadline.leftMs(), frame.error()));
            } else {
                awaitLateClose(deadline);
            }
        } catch (KlogException failure) {
            if (failure.status() == Status.TIMED_OUT) {
                isEnding.set(true);
                return false;
            }
            release();
            throw failure;
        }
        release();
        return true;
    }

    /** Continues a close in the background. The library's close would fail the flushes of records that are already in the log. */
    private CompletableFuture<KlogException> closeAfterFlushes(int flags) {
        CompletableFuture<KlogException> closed = new CompletableFuture<>();
        Thread closer = new Thread(() -> {
            try {
                groupCommits.close(Deadline.in(null));
                Call.run((calls, frame) -> calls.managerClose(id, flags, -1, frame.error()));
            } catch (KlogException failure) {
                closed.complete(failure);
            } finally {
                closed.complete(null);
            }
        }, "klog-close");
        closer.setDaemon(true);
        closer.start();
        return closed;
    }

    private void awaitLateClose(Deadline deadline) {
        deadline.await(lateClose);
        KlogException failure = lateClose.isDone() ? lateClose.join() : Failure.of(Status.TIMED_OUT.code());
        if (failure != null) {
            throw failure;
        }
    }

    private void release() {
        children.close();
        if (warnings != null) {
            warnings.stop();
        }
    }
}
