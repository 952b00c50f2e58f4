package io.klog;

import io.klog.errors.KlogTimeoutException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;

/**
 * The log of one partition. Thread-safe, even against a concurrent close of the log or its manager. Later calls throw
 * {@link io.klog.errors.KlogClosedException}.
 */
public final class KlogLog implements AutoCloseable {
    /** For {@link #offsetForTime}: the log end. A cursor takes it as {@link Cursor#FROM_LATEST}. */
    public static final long LATEST = -1;
    /** For {@link #offsetForTime}: the log start. Cursors and raw reads take it as {@link Cursor#FROM_EARLIEST}. */
    public static final long EARLIEST = -2;
    /** For {@link #offsetForTime} and cursors: the first record with the largest timestamp. */
    public static final long MAX_TIMESTAMP = -3;

    private final KlogManager manager;
    private final TopicPartition topicPartition;
    private final long id;
    private final Handle handle;
    final GroupCommit groupCommit;

    KlogLog(KlogManager manager, TopicPartition topicPartition, long id) {
        this.manager = manager;
        this.topicPartition = topicPartition;
        this.id = id;
        // The closer must not refer to this object, or it is never collected.
        GroupCommit flushes = new GroupCommit(manager.groupCommits, id);
        groupCommit = flushes;
        handle = Handle.reclaimable(this, id, manager.children, log -> {
            flushes.close(Deadline.in(null));
            Library.calls().logClose(log);
        });
    }

    /** The handle, which is not reclaimed during the frame's call. */
    long id(Frame frame) {
        frame.keep(this);
        return id;
    }

    /**
     * The log's name.
     *
     * @return its topic and partition
     */
    public TopicPartition topicPartition() {
        return topicPartition;
    }

    /**
     * Appends records atomically as one batch.
     *
     * @param batch the records; may be empty
     * @return the assigned offsets
     */
    public AppendResult append(RecordBatchBuilder batch) {
        return append(batch, null);
    }

    /**
     * Appends records atomically as one batch.
     *
     * @param batch the records; may be empty
     * @param options the options; null for the defaults
     * @return the assigned offsets
     */
    public AppendResult append(RecordBatchBuilder batch, AppendOptions options) {
        return LogAppends.packed(this, batch, options);
    }

    /**
     * Appends encoded batches: one from a client, or any number as a follower. An incomplete batch at the end fails the
     * call, except that a follower ignores it. If there is nothing to append, the call succeeds with offsets of -1.
     *
     * @param batches the buffer whose remaining bytes are appended; it is not modified
     * @param options the options; null for the defaults
     * @return the assigned offsets
     */
    public AppendResult appendRaw(ByteBuffer batches, AppendOptions options) {
        return LogAppends.encoded(this, batches, options);
    }

    /**
     * Appends one record with the time of the append.
     *
     * @param key may be null
     * @param value null is a tombstone
     * @return its offset
     */
    public long append(byte[] key, byte[] value) {
        return append(RecordBatchBuilder.TIMESTAMP_NOW, key, value);
    }

    /**
     * Appends one record.
     *
     * @param timestamp in ms since 1970, {@link RecordBatchBuilder#TIMESTAMP_NOW} or {@link RecordBatchBuilder#TIMESTAMP_NONE}.
     *     0 also means now.
     * @param key may be null
     * @param value null is a tombstone
     * @return its offset
     */
    public long append(long timestamp, byte[] key, byte[] value) {
        return LogAppends.one(this, timestamp, key, value);
    }

    /**
     * Opens an appender, which batches small appends.
     *
     * @param options the options; null for the defaults
     * @return the new object, which the caller must close
     */
    public Appender appender(AppenderOptions options) {
        return manager.keep(new Appender(manager, Call.number((calls, frame) ->
                calls.appenderOpen(id(frame), AppenderOptions.in(frame, options), frame.number(), frame.error()))));
    }

    /**
     * Appends the marker that commits or aborts a producer's transaction.
     *
     * @param producerId the producer
     * @param producerEpoch its epoch
     * @param commit false aborts
     * @param coordinatorEpoch the epoch of the coordinator
     * @return the offset of the marker
     */
    public AppendResult endTransaction(long producerId, int producerEpoch, boolean commit, int coordinatorEpoch) {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().appendMarker(id(frame), producerId, producerEpoch, commit ? 1 : 0, coordinatorEpoch,
                    frame.out(Layout.APPEND_RESULT_SIZE), frame.error()));
            return new AppendResult(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Appends the marker that commits or aborts a producer's transaction, with a leader epoch or a transaction version.
     *
     * <p>With {@link AppendOptions#transactionVersion2}, the marker of an open transaction must have a higher producer epoch than
     * the transaction's batches. The leader epoch, the durability and the expected log end apply as in any append.
     *
     * @param producerId the producer
     * @param producerEpoch the producer epoch of the marker
     * @param commit false aborts
     * @param coordinatorEpoch the epoch of the coordinator
     * @param options the options; null for the defaults, which are the log's latest leader epoch and transaction version 1
     * @return the offset of the marker
     * @throws io.klog.errors.InvalidProducerEpochException if the producer epoch is too low
     * @throws io.klog.errors.InvalidArgumentException if an option does not apply to a marker, such as a producer or a codec
     */
    public AppendResult endTransaction(long producerId, int producerEpoch, boolean commit, int coordinatorEpoch, AppendOptions options) {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().appendMarkerWith(id(frame), producerId, producerEpoch, commit ? 1 : 0, coordinatorEpoch,
                    AppendOptions.inOfMany(frame, options), frame.out(Layout.APPEND_RESULT_SIZE), frame.error()));
            return new AppendResult(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Reads complete batches from one segment, starting with the one that contains the offset. They are written at the
     * buffer's position, which advances. At the log end the result is empty. The first batch can hold records below the
     * log start offset.
     *
     * @param offset the start offset, or {@link Cursor#FROM_EARLIEST}; continue at {@link ReadResult#nextOffset()}
     * @param to the destination; a direct buffer avoids a copy
     * @param options the options; null for the defaults
     * @return the size and offsets of the data
     */
    public ReadResult read(long offset, ByteBuffer to, ReadOptions options) {
        if (to.isReadOnly()) {
            throw new IllegalArgumentException("the buffer is read-only");
        }
        Frame frame = Frame.take();
        try {
            int room = to.remaining();
            boolean direct = Library.directCalls().canUseInPlace(to);
            DirectBuffer own = direct ? null : frame.bulk(room);
            long in = ReadOptions.in(frame, options);
            long out = frame.out(Layout.READ_RESULT_SIZE);
            int status = direct ? Library.calls().readInto(id(frame), rawOffset(offset), in, to, out, frame.error())
                    : Library.calls().read(id(frame), rawOffset(offset), in, own.address, room, out, frame.error());
            if (status == Status.BUFFER_TOO_SMALL.code()) {
                throw Failure.tooSmall(frame.outLong(Layout.READ_RESULT_BYTES_NEEDED));
            }
            if (status != 0) {
                throw Failure.of(status, frame).resumingAt(frame.outLong(Layout.READ_RESULT_NEXT_OFFSET));
            }
            int bytes = (int) frame.outLong(Layout.READ_RESULT_BYTES);
            if (direct) {
                to.position(to.position() + bytes);
            } else {
                ByteBuffer given = own.bytes.duplicate();
                given.limit(bytes);
                to.put(given);
            }
            return new ReadResult(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Fetches with all defaults.
     *
     * @param offset the start offset, or {@link Cursor#FROM_EARLIEST}
     * @param to the destination
     * @return the size and offsets of the data
     */
    public ReadResult read(long offset, ByteBuffer to) {
        return read(offset, to, null);
    }

    /**
     * Waits for {@link ReadOptions#minBytes}, or at least one record, then reads. On timeout it returns the available
     * data, which may be empty.
     *
     * @param offset the start offset, or {@link Cursor#FROM_EARLIEST}
     * @param to the destination
     * @param options the options; null for the defaults
     * @param wait the maximum wait; null for no limit
     * @return the size and offsets of the data
     * @throws InterruptedException if the thread was interrupted while it waited; nothing was read
     */
    public ReadResult read(long offset, ByteBuffer to, ReadOptions options, Duration wait) throws InterruptedException {
        ReadOptions o = options == null ? ReadOptions.DEFAULT : options;
        long start = rawOffset(offset) == Cursor.FROM_EARLIEST ? info().logStartOffset() : offset;
        Deadline deadline = Deadline.in(wait);
        for (;;) {
            boolean isReached = manager.waits.await(new Wait(this, o.end(), start, Math.min(o.rawMinBytes(), to.remaining()), deadline));
            ReadResult result = read(offset, to, options);
            start = result.limitInsideFirstBatch(o.end());
            if (!isReached || start < 0) {
                return result;
            }
        }
    }

    /** Translates {@link #EARLIEST}, which the library accepts only as a timestamp. */
    private static long rawOffset(long offset) {
        return offset == EARLIEST ? Cursor.FROM_EARLIEST : offset;
    }

    /**
     * Opens a zero-copy view of the batches that {@link #read(long, ByteBuffer, ReadOptions)} would return, up to
     * {@link ReadOptions#maxBytes} or the end of the segment. It ends before a corrupt range, unless
     * {@link ReadOptions#unchecked} is set. Requires Java 22 or later.
     *
     * @param offset the start offset, or {@link Cursor#FROM_EARLIEST}
     * @param options the options; null for the defaults
     * @return the view, which the same thread must close
     * @throws UnsupportedOperationException over JNI
     */
    public View view(long offset, ReadOptions options) {
        return View.open(this, rawOffset(offset), options);
    }

    /**
     * Waits until the selected log offset is greater than the given one. A waiting virtual thread does not pin its
     * carrier.
     *
     * @param kind the log offset to watch
     * @param offset the offset to wait for; may be beyond the log end
     * @param timeout the maximum wait; null for no limit
     * @return the value of the watched offset
     * @throws io.klog.errors.KlogTimeoutException on timeout
     * @throws io.klog.errors.OffsetOutOfRangeException if the log is truncated below the offset
     * @throws InterruptedException if the thread was interrupted
     */
    public long await(OffsetKind kind, long offset, Duration timeout) throws InterruptedException {
        Wait wait = new Wait(this, kind, offset, 0, Deadline.in(timeout));
        if (!manager.waits.await(wait)) {
            throw (KlogTimeoutException) Failure.of(Status.TIMED_OUT.code());
        }
        return wait.reached();
    }

    /**
     * The asynchronous form of {@link #await}. Dependent actions run in the thread that serves all waits and must not
     * block; use the Async methods for those that do. A wait that cannot start throws immediately.
     *
     * @param kind the log offset to watch
     * @param offset the offset to wait for; may be beyond the log end
     * @return a cancellable future of the watched offset
     */
    public CompletableFuture<Long> whenReached(OffsetKind kind, long offset) {
        Wait wait = new Wait(this, kind, offset, 0, Deadline.in(null));
        manager.waits.tell(wait);
        return wait.future;
    }

    /**
     * Waits until the log has space for an append. Another writer may take the space first, so append in a loop.
     * The wait does not pin a virtual thread.
     *
     * @param bytes the stored size of the append; 0 for the last append or atomic write that found the log or the disk full
     * @param timeoutMs the time limit, or -1 for none
     * @param cancel ends the wait; null for none
     * @throws io.klog.errors.KlogTimeoutException on timeout
     * @throws io.klog.errors.KlogCancelledException if the token is cancelled, or the thread is interrupted; the interrupt
     *     status stays set
     */
    public void awaitSpace(long bytes, long timeoutMs, CancelToken cancel) {
        boolean waits = timeoutMs == -1 || timeoutMs > 0;
        try {
            Call.run((calls, frame) ->
                    calls.waitForSpace(id(frame), bytes, waits ? 0 : timeoutMs, CancelToken.id(frame, cancel), frame.error()));
        } catch (KlogException full) {
            if (!waits || full.status() != Status.TIMED_OUT || !manager.waits.awaitOrCancel(
                    new Wait(this, bytes, Deadline.in(timeoutMs < 0 ? null : Duration.ofMillis(timeoutMs))), cancel)) {
                throw full;
            }
        }
    }

    /**
     * Opens a cursor at an offset.
     *
     * @param offset the start offset, which the first read checks, or a constant such as {@link Cursor#FROM_EARLIEST} or
     *     {@link #EARLIEST}. -1 is {@link #LATEST}.
     * @return the new object, which the caller must close
     */
    public Cursor cursor(long offset) {
        return cursor(offset, null);
    }

    /**
     * Opens a cursor at an offset.
     *
     * @param offset the start offset, which the first read checks, or a constant such as {@link Cursor#FROM_EARLIEST}
     * @param options the options; null for the defaults
     * @return the new object, which the caller must close
     */
    public Cursor cursor(long offset, ReadOptions options) {
        long start = cursorOffset(offset);
        return newCursor(Call.number((calls, frame) ->
                calls.cursorOpen(id(frame), start, ReadOptions.forCursor(frame, options), frame.number(), frame.error())), options, start);
    }

    /** Translates this class's constants, which the library accepts only as timestamps. */
    long cursorOffset(long offset) {
        if (offset == MAX_TIMESTAMP) {
            return offsetForTime(MAX_TIMESTAMP).map(OffsetAndTimestamp::offset).orElse(Cursor.FROM_LATEST);
        }
        return offset == EARLIEST ? Cursor.FROM_EARLIEST : offset == LATEST ? Cursor.FROM_LATEST : offset;
    }

    Cursor newCursor(long cursor, ReadOptions options, long offset) {
        return new Cursor(manager, this, cursor, options == null ? ReadOptions.DEFAULT : options, offset);
    }

    /**
     * Returns one record.
     *
     * @param offset an offset in the log, or {@link Cursor#FROM_LAST} for the last record
     * @param isolation which records are visible
     * @return empty at the log end, and if the record was compacted away or is not visible
     */
    public Optional<RecordCopy> get(long offset, Isolation isolation) {
        int visible = Objects.requireNonNull(isolation, "isolation").code();
        long target = cursorOffset(offset);
        Frame frame = Frame.take();
        try {
            for (int capacity = 0;; capacity = DirectBuffer.grown(0, frame.numberValue())) {
                DirectBuffer buffer = frame.bulk(capacity);
                int status = Library.directCalls().get(
                        id(frame), target, visible, buffer.address, buffer.capacity(), 0, frame.number(), frame.error());
                if (status == Status.END.code()) {
                    return Optional.empty();
                }
                if (status != Status.BUFFER_TOO_SMALL.code()) {
                    frame.check(status);
                    return Optional.of(RecordView.copyFirst(buffer.bytes));
                }
            }
        } finally {
            frame.give();
        }
    }

    /**
     * Names a consumer group, to commit its position in this log or resume from it.
     *
     * @param name any text that is not empty
     * @return an object that needs no closing
     */
    public KlogGroup group(String name) {
        return new KlogGroup(this, name);
    }

    /**
     * The log end offset: the next offset to be assigned.
     *
     * @return the log end
     */
    public long endOffset() {
        Frame frame = Frame.take();
        try {
            Frame.checkPlain(Library.calls().logEndOffset(id(frame), frame.number()));
            return frame.numberValue();
        } finally {
            frame.give();
        }
    }

    /**
     * Returns a consistent snapshot of the log's offsets, epoch and sizes.
     *
     * @return a snapshot
     */
    public LogInfo info() {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().logGetInfo(id(frame), frame.out(Layout.LOG_INFO_SIZE), frame.error()));
            return new LogInfo(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Lists the log's segments as of one moment. Retention, compaction, a truncation or a move may change their files afterwards.
     * {@link #pauseCleaning()} prevents the first two, and {@link #flush()} makes the files durable.
     *
     * @return the segments by ascending offset; the last is the active one
     */
    public List<SegmentInfo> segments() {
        return SegmentInfo.list(this);
    }

    /**
     * Finds the first record at or after a timestamp. Unlike in Kafka, the search continues after a segment whose
     * matching records were deleted or compacted.
     *
     * @param timestamp in ms since 1970, or {@link #LATEST}, {@link #EARLIEST}, {@link #MAX_TIMESTAMP}. {@link
     *     Cursor#FROM_LATEST} and {@link Cursor#FROM_EARLIEST} mean the same as the first two.
     * @return empty if no record is that late
     * @throws IllegalArgumentException for {@link Cursor#FROM_LAST}
     */
    public Optional<OffsetAndTimestamp> offsetForTime(long timestamp) {
        if (timestamp == Cursor.FROM_LAST) {
            throw new IllegalArgumentException("Cursor.FROM_LAST is not a valid timestamp: pass it to get() for the last record");
        }
        long target = timestamp == Cursor.FROM_EARLIEST ? EARLIEST : timestamp == Cursor.FROM_LATEST ? LATEST : timestamp;
        Frame frame = Frame.take();
        try {
            long out = frame.out(Layout.TIMESTAMP_OFFSET_SIZE);
            frame.check(Library.calls().offsetForTimestamp(id(frame), target, out, frame.error()));
            OffsetAndTimestamp found = new OffsetAndTimestamp(frame);
            return found.offset() < 0 ? Optional.<OffsetAndTimestamp>empty() : Optional.of(found);
        } finally {
            frame.give();
        }
    }

    /**
     * Returns the end of a leader epoch, like OffsetsForLeaderEpoch.
     *
     * @param epoch the epoch
     * @return the end of the highest epoch at or below it
     */
    public EpochEndOffset endOffsetForEpoch(int epoch) {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().offsetForEpoch(id(frame), epoch, frame.out(Layout.EPOCH_OFFSET_SIZE), frame.error()));
            return new EpochEndOffset(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Records that a leader epoch starts at an offset. As in Kafka, a restart forgets an epoch that has no records, so
     * store the current epoch elsewhere too.
     *
     * @param epoch the epoch
     * @param startOffset where it begins
     */
    public void assignEpoch(int epoch, long startOffset) {
        Call.run((calls, frame) -> calls.epochAssign(id(frame), epoch, startOffset, frame.error()));
    }

    /**
     * Sets the high watermark, if the caller manages it. The value is checkpointed at a close, by
     * {@link KlogManager#checkpoint} and every 5 seconds by background work, so a crash may restore an earlier one.
     *
     * @param offset the new value; may be lower than the current one
     * @return the value after clamping to the valid range
     */
    public long setHighWatermark(long offset) {
        return Call.number((calls, frame) -> calls.highWatermarkSet(id(frame), offset, frame.number(), frame.error()));
    }

    /**
     * Like {@link #setHighWatermark}, but never lowers the high watermark, even if several threads call it at once. A leader uses
     * it when its followers report their progress.
     *
     * @param offset the new value; one at or below the current value changes nothing
     * @return the resulting high watermark
     * @throws io.klog.errors.InvalidArgumentException if the offset is beyond the log end offset
     */
    public long raiseHighWatermark(long offset) {
        return Call.number((calls, frame) -> calls.highWatermarkRaise(id(frame), offset, frame.number(), frame.error()));
    }

    /**
     * Durably clears the choice that {@link KlogLogOptions#manualHighWatermark} or {@link
     * KlogManagerOptions#highWatermarksFromCheckpoint} has stored. The high watermark then follows the log end offset, so all
     * records are committed.
     */
    public void releaseHighWatermark() {
        Call.run((calls, frame) -> calls.highWatermarkRelease(id(frame), frame.error()));
    }

    /** Makes all of the log durable. A failure takes the log's directory offline. */
    public void flush() {
        flush(-1);
    }

    /**
     * Makes a part of the log durable. A failure takes the log's directory offline.
     *
     * @param uptoOffset sync the records below this offset; -1 for all
     */
    public void flush(long uptoOffset) {
        Call.run((calls, frame) -> calls.flush(id(frame), uptoOffset, 0, frame.error()));
    }

    /**
     * Makes all of the log durable, in another thread.
     *
     * @param executor the executor that runs the call
     * @return a future that completes when the log is synced
     */
    public CompletableFuture<Void> flushAsync(Executor executor) {
        return CompletableFuture.runAsync(this::flush, executor);
    }

    /**
     * Starts a new segment.
     *
     * @return its base offset
     */
    public long roll() {
        return Call.number((calls, frame) -> calls.roll(id(frame), frame.number(), frame.error()));
    }

    /**
     * Durably truncates the log.
     *
     * <p>An offset inside a batch is refused, as by {@link #truncateExactly}. Only a replica loses that whole batch.
     *
     * @param offset the next offset to assign
     * @return whether anything was removed
     */
    public boolean truncateTo(long offset) {
        try {
            return Call.number((calls, frame) -> calls.truncateTo(id(frame), offset, frame.number(), frame.error())) != 0;
        } finally {
            manager.noteTruncation();
        }
    }

    /**
     * Like {@link #truncateTo}, but never removes a record between the log start and the offset.
     *
     * @param offset the next offset to assign
     * @return whether anything was removed
     * @throws io.klog.errors.OffsetOutOfRangeException if the batch that contains the offset has such a record; the log is
     *     unchanged, and {@link KlogException#offset()} is the first offset that would be removed
     */
    public boolean truncateExactly(long offset) {
        try {
            return Call.number((calls, frame) -> calls.truncateExactly(id(frame), offset, frame.number(), frame.error())) != 0;
        } finally {
            manager.noteTruncation();
        }
    }

    /**
     * Drops all records, durably.
     *
     * @param newOffset the offset at which the log restarts
     */
    public void truncateFully(long newOffset) {
        truncateFully(newOffset, -1);
    }

    /**
     * Deletes all records and sets the log start offset, both durably. A follower needs this form if its leader's log
     * starts inside a batch. As in Kafka, a restart raises a log end that is still below the start to the start, and a
     * start below {@code newOffset} to {@code newOffset}.
     *
     * @param newOffset the offset at which the log continues
     * @param logStartOffset the new log start offset; -1 for {@code newOffset}
     */
    public void truncateFully(long newOffset, long logStartOffset) {
        try {
            Call.run((calls, frame) -> calls.truncateFully(id(frame), newOffset, logStartOffset, frame.error()));
        } finally {
            manager.noteTruncation();
        }
    }

    /**
     * Durably advances the log start offset. Retention frees the space later. To delete all records, pass
     * {@link #endOffset()}.
     *
     * @param beforeOffset delete the records below this offset, which must not be negative
     * @return the new log start offset
     */
    public long deleteRecords(long beforeOffset) {
        return Call.number((calls, frame) -> calls.deleteRecords(id(frame), beforeOffset, frame.number(), frame.error()));
    }

    /**
     * Applies the stated retention limits to this log.
     *
     * @return what was deleted
     */
    public RetainResult retain() {
        return manager.retain(this, false);
    }

    /**
     * Compacts this log in one pass, whatever its dirty ratio.
     *
     * @return the compaction statistics
     */
    public CleanResult clean() {
        return manager.clean(this, null);
    }

    /**
     * Compacts this log in one pass, whatever its dirty ratio.
     *
     * @param options the options; null for the defaults
     * @return the compaction statistics
     */
    public CleanResult clean(CleanOptions options) {
        return manager.clean(this, options);
    }

    /**
     * Compacts this log in one pass, in another thread; {@link CleanOptions#cancel} ends it.
     *
     * @param options the options; null for the defaults
     * @param executor the executor that runs the call
     * @return a future of the compaction statistics
     */
    public CompletableFuture<CleanResult> cleanAsync(CleanOptions options, Executor executor) {
        return CompletableFuture.supplyAsync(() -> clean(options), executor);
    }

    /**
     * Returns the progress of the cleaner pass on this log.
     *
     * @return the progress; its phase is {@link CleanPhase#IDLE} if no pass is running
     */
    public CleanProgress cleanProgress() {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().cleanGetProgress(id(frame), frame.out(Layout.CLEAN_PROGRESS_SIZE), frame.error()));
            return new CleanProgress(frame);
        } finally {
            frame.give();
        }
    }

    /**
     * Pauses compaction and retention of this log, and aborts a running pass. Each call needs a {@link #resumeCleaning()}.
     * All pauses end when the log is deleted or the manager is closed. This log's {@code retain} ignores them.
     */
    public void pauseCleaning() {
        Call.run((calls, frame) -> calls.cleanPause(id(frame), frame.error()));
    }

    /** Undoes one {@link #pauseCleaning()}. */
    public void resumeCleaning() {
        Call.run((calls, frame) -> calls.cleanResume(id(frame), frame.error()));
    }

    /**
     * Whether the log is compacted up to an offset.
     *
     * @param offset the offset
     * @return true if the log's cleaner checkpoint is at or above it
     */
    public boolean isCleanedTo(long offset) {
        Frame frame = Frame.take();
        try {
            int status = Library.calls().cleanAwait(id(frame), offset, 0, 0, frame.error());
            if (status == Status.TIMED_OUT.code()) {
                return false;
            }
            frame.check(status);
            return true;
        } finally {
            frame.give();
        }
    }

    /**
     * Moves the log to another directory of its manager. Appends and reads continue, and handles stay valid.
     *
     * @param dir its number in {@link KlogManager#dirs()}
     * @param timeoutMs the time limit, or -1 for none; the next call resumes a partial copy
     * @param cancel ends it as the timeout does; null for none
     */
    public void moveTo(int dir, long timeoutMs, CancelToken cancel) {
        Call.run((calls, frame) -> calls.logMove(id(frame), dir, timeoutMs, CancelToken.id(frame, cancel), frame.error()));
    }

    /** Deletes the log immediately. Its files are removed later. */
    public void delete() {
        Call.run((calls, frame) -> calls.logDelete(id(frame), 0, frame.error()));
    }

    /**
     * Sets and deletes single overrides of the log's topic and keeps the others. The changes are durable when this returns,
     * and apply to all partitions; after an exception none is made.
     *
     * @param set a configuration from {@link KlogConfig#topic()}, or null
     * @param deleteKeys keys that take their inherited value again
     */
    public void alterConfig(KlogConfig set, String... deleteKeys) {
        long config = (set == null ? KlogConfig.topic() : set).open();
        try {
            Call.run((calls, frame) -> {
                long keys = frame.put(String.join(",", deleteKeys));
                return calls.logAlterConfig(id(frame), config, keys, frame.length(), frame.error());
            });
        } finally {
            manager.groupCommits.noteConfigChange();
            KlogConfig.close(config);
        }
    }

    /**
     * Returns the log's effective configuration.
     *
     * @return the value and source of each topic key, sorted by key
     */
    public Map<String, ConfigEntry> describeConfig() {
        Frame frame = Frame.take();
        try {
            Map<String, ConfigEntry> entries = new TreeMap<>();
            for (String[] line : Lines.of(frame.read((buffer, capacity, needed) ->
                    Library.calls().logDescribeConfig(id(frame), buffer, capacity, needed, frame.error())))) {
                entries.put(line[0], new ConfigEntry(line[1], line[2], line[3]));
            }
            return entries;
        } finally {
            frame.give();
        }
    }

    /**
     * Replaces all overrides of the log's topic, and stores them.
     *
     * @param overrides a configuration from {@link KlogConfig#topic()}
     */
    public void configure(KlogConfig overrides) {
        long config = overrides.open();
        try {
            Call.run((calls, frame) -> calls.logSetConfig(id(frame), config, frame.error()));
        } finally {
            manager.groupCommits.noteConfigChange();
            KlogConfig.close(config);
        }
    }

    /** Refreshes a read-only log with the changes made by the directory's owner. */
    public void refresh() {
        manager.refresh(this);
    }

    /**
     * Lists the log's producers and their most recent batches, one per line.
     *
     * @return as klog.h describes it
     */
    public String producers() {
        Frame frame = Frame.take();
        try {
            return frame.read((buffer, capacity, needed) ->
                    Library.calls().producers(id(frame), buffer, capacity, needed, frame.error()));
        } finally {
            frame.give();
        }
    }

    /**
     * Returns the state of one producer, with its open transaction.
     *
     * @param producerId the producer
     * @return empty if the log does not know the producer, or its id has expired
     */
    public Optional<ProducerState> producer(long producerId) {
        Frame frame = Frame.take();
        try {
            int status = Library.calls().producerGet(id(frame), producerId, frame.out(Layout.PRODUCER_STATE_SIZE), frame.error());
            if (status == Status.END.code()) {
                return Optional.empty();
            }
            frame.check(status);
            return Optional.of(new ProducerState(producerId, frame));
        } finally {
            frame.give();
        }
    }

    /**
     * Returns the aborted transactions that a read_committed reader of raw batches must skip.
     *
     * @param from the offset that was read from, or {@link Cursor#FROM_EARLIEST}
     * @param upto {@link ReadResult#abortedUpto()}
     * @return in the order of the index
     */
    public List<AbortedTransaction> abortedTransactions(long from, long upto) {
        return AbortedTransaction.list(this, rawOffset(from), upto);
    }

    /**
     * Returns each metric at its narrowest scope: this log, its topic, its directory or the manager. The first two
     * have the {@linkplain Metric#labels() labels} {@code topic} and, for the log, {@code partition}.
     *
     * @return all of them
     */
    public List<Metric> metrics() {
        return manager.metrics(this);
    }

    /** Closes this handle. The log stays open in its manager. */
    @Override
    public void close() {
        handle.close();
    }

    @Override
    public String toString() {
        return "KlogLog(" + topicPartition + ")";
    }
}
