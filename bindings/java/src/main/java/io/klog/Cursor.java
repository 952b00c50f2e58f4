package io.klog;

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ConcurrentModificationException;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

/**
 * Reads the records of a log in order. {@link #next()} returns null at the log end, and newer records on later calls.
 * Checksums are verified. Corruption throws once, and the next call resumes after it.
 *
 * <p>If a truncation removes records that the cursor has passed, one call throws {@link
 * io.klog.errors.OffsetOutOfRangeException}, and the next one continues at {@link KlogException#resumeOffset()}.
 *
 * <p>Not thread-safe: a concurrent call throws {@link ConcurrentModificationException}. Any thread may call {@link
 * #close()}.
 */
public final class Cursor implements Iterable<RecordView>, AutoCloseable {
    /** As the offset of a cursor or a raw read: the log start offset. */
    public static final long FROM_EARLIEST = Layout.OFFSET_EARLIEST;
    /** As a cursor's offset: the end of what its isolation can read, so only new records follow. */
    public static final long FROM_LATEST = Layout.OFFSET_LATEST;
    /** As a cursor's offset: the last readable record, or else {@link #FROM_LATEST}. */
    public static final long FROM_LAST = Layout.OFFSET_LAST;

    /** It begins small, for the cursor that reads one record, and grows for the one that reads on. */
    private static final int FIRST_BYTES = 16 << 10;
    private static final int FULL_BYTES = 256 << 10;

    private final Waits waits;
    private final KlogLog log;
    private final Handle handle;
    /** What {@link #next(Duration)} waits for. */
    private final OffsetKind endKind;
    private final long minBytes;
    /** The end of the readable data after the last wait for {@link #minBytes}. The records below it need no other wait. */
    private long awaited;
    private final AtomicReference<Wait> waiting = new AtomicReference<>();
    private final AtomicBoolean busy = new AtomicBoolean();
    private final RecordView view = new RecordView();
    private RecordBuffer memory;
    /** The unread entries are between here and the end. All are records, because KLOG_READ_BATCH_INFO is never set. */
    private int at;
    private int end;
    private long position;
    private final AtomicLong truncations;
    /** The value of {@link #truncations} when the buffer was last known to be valid. */
    private long truncationsSeen;

    Cursor(KlogManager manager, KlogLog log, long id, ReadOptions options, long offset) {
        waits = manager.waits;
        truncations = manager.truncations;
        this.log = log;
        view.setPartition(log.topicPartition().partition());
        // The closer must not refer to this object, or it is never collected.
        AtomicReference<Wait> currentWait = waiting;
        Set<AtomicReference<Wait>> cursorWaits = waits.ofCursors;
        handle = Handle.reclaimable(this, id, manager.children, cursor -> {
            Library.calls().cursorClose(cursor);
            cursorWaits.remove(currentWait);
        });
        endKind = options.cursorEnd();
        minBytes = options.minBytes();
        try {
            position = resolve(offset);
            lend(new RecordBuffer(FIRST_BYTES));
        } catch (RuntimeException | Error failure) {
            handle.close();
            throw failure;
        }
    }

    /** The position after a move to an offset. Only the library knows what a negative one stands for. */
    private long resolve(long offset) {
        return offset >= 0 ? offset : Call.number((calls, frame) -> calls.cursorPosition(id(frame), frame.number(), frame.error()));
    }

    long id() {
        return handle.id;
    }

    /** The handle, which is not reclaimed during the frame's call. */
    private long id(Frame frame) {
        frame.keep(this);
        return handle.id;
    }

    private void lend(RecordBuffer buffer) {
        memory = buffer;
        view.open(buffer.bytes);
    }

    /**
     * The next record, in this cursor's memory: valid until the next call.
     *
     * @return always the same view; null at the end of the log as it is now
     * @throws KlogException with {@link Status#WOULD_BLOCK} while an open transaction stops {@link Isolation#DECIDED}
     */
    public RecordView next() {
        return nextAvailable(false);
    }

    /** To a caller that {@code willWait}, an open transaction is the end of the log. */
    private RecordView nextAvailable(boolean willWait) {
        if (!isBuffered() && !fetch(willWait)) {
            return null;
        }
        at = view.moveTo(at);
        position = view.offset() + 1;
        return view;
    }

    /** Whether the next record is at {@link #at}. This is the test for each record, so it must stay small enough to be inlined. */
    private boolean isBuffered() {
        return at < end && truncations.get() == truncationsSeen && !handle.isClosed();
    }

    /** Makes the next record available at {@link #at}, without consuming it. Returns false at the log end. */
    private boolean fetch(boolean willWait) {
        if (handle.isClosed()) {
            throw Failure.of(Status.CLOSED.code());
        }
        if (at < end) {
            checkTruncation();
        }
        return at < end || fill(willWait);
    }

    /**
     * Returns the next record, waiting at the log end. The log handle that opened the cursor must still be open.
     * With {@link ReadOptions#minBytes} it first waits for that many bytes or the timeout, and later calls return those records
     * without waiting.
     *
     * @param wait the maximum wait; null for no limit
     * @return the same as {@link #next()}; null if there is no record at the timeout
     * @throws InterruptedException if the thread was interrupted while it waited; the cursor keeps its place
     */
    public RecordView next(Duration wait) throws InterruptedException {
        if (minBytes > 1 && at >= end && position >= awaited) {
            Deadline deadline = Deadline.in(wait);
            awaitMinBytes(deadline);
            return nextBefore(deadline);
        }
        RecordView ready = nextAvailable(true);
        return ready != null ? ready : nextBefore(Deadline.in(wait));
    }

    private void awaitMinBytes(Deadline deadline) throws InterruptedException {
        if (position < 0 || position > log.endOffset()) {
            // The read reports an offset that is out of range.
            return;
        }
        await(new Wait(log, endKind, position, minBytes, deadline));
        Wait anyRecord = new Wait(log, endKind, position, 0, deadline);
        if (anyRecord.look()) {
            awaited = anyRecord.reached();
        }
    }

    private RecordView nextBefore(Deadline deadline) throws InterruptedException {
        RecordView ready = nextAvailable(true);
        while (ready == null) {
            if (!await(new Wait(log, endKind, position, 0, deadline))) {
                return null;
            }
            ready = nextAvailable(true);
        }
        return ready;
    }

    private boolean await(Wait wait) throws InterruptedException {
        waiting.set(wait);
        waits.ofCursors.add(waiting);
        try {
            if (handle.isClosed()) {
                waits.ofCursors.remove(waiting);
                throw Failure.of(Status.CLOSED.code());
            }
            return waits.await(wait, this::checkTruncation);
        } catch (KlogException e) {
            if (e.status() != Status.OFFSET_OUT_OF_RANGE || e.resumeOffset() >= 0) {
                throw e;
            }
            // The next read reports the truncation.
            return true;
        } finally {
            waiting.lazySet(null);
        }
    }

    /** Takes the next entries from the library; false at the log end. */
    private boolean fill(boolean willWait) {
        enter();
        Frame frame = Frame.take();
        try {
            if (end > memory.capacity() / 2 && memory.capacity() < FULL_BYTES) {
                lend(new RecordBuffer(memory.capacity() * 4));
            }
            at = 0;
            end = 0;
            for (;;) {
                if (Klog.DEBUG) {
                    spoil(memory.bytes);
                }
                truncationsSeen = truncations.get();
                long out = frame.out(Layout.READ_RESULT_SIZE);
                DirectBuffer output = memory.output(frame);
                int status = Library.calls().cursorNextPacked(id(frame), output.address, memory.capacity(), out, frame.error());
                if (status == 0 && frame.outInt(Layout.READ_RESULT_RECORDS) > 0) {
                    end = (int) frame.outLong(Layout.READ_RESULT_BYTES);
                    memory.receive(output, end);
                    at = memory.bytes.getShort(Packed.HEAD_LENGTH) & 0xffff;
                    if (memory.bytes.get(at + Packed.ENTRY_KIND) != Packed.KIND_RECORD) {
                        // This entry has the stored batches that the records point into.
                        at += memory.bytes.getInt(at);
                    }
                    return true;
                }
                if (status == Status.BUFFER_TOO_SMALL.code()) {
                    // With the margin, the next record of this size can be read in place.
                    long needed = frame.outLong(Layout.READ_RESULT_BYTES_NEEDED);
                    lend(new RecordBuffer(DirectBuffer.grown(memory.capacity(), needed + Math.min(needed, FULL_BYTES) / 2)));
                } else if (status == 0 || status == Status.END.code() || willWait && status == Status.WOULD_BLOCK.code()) {
                    position = Math.max(position, frame.outLong(Layout.READ_RESULT_NEXT_OFFSET));
                    if (status != 0) {
                        return false;
                    }
                } else if (!resumeIfTruncated(status, frame)) {
                    frame.check(status);
                }
            }
        } finally {
            frame.give();
            busy.set(false);
        }
    }

    /** Asks the library for a truncation without reading a record. The next read reports any other error. */
    private void checkTruncation() {
        enter();
        Frame frame = Frame.take();
        try {
            truncationsSeen = truncations.get();
            long out = frame.out(Layout.READ_RESULT_SIZE);
            resumeIfTruncated(Library.calls().cursorNext(id(frame), 0, 0, out, frame.error()), frame);
        } finally {
            frame.give();
            busy.set(false);
        }
    }

    /**
     * Handles a read that reported a truncation; returns false for any other. The library's cursor is ahead by the buffer, so
     * this one throws only if it has passed the removed offset too.
     */
    private boolean resumeIfTruncated(int status, Frame frame) {
        if (status != Status.OFFSET_OUT_OF_RANGE.code() || (frame.errorInt(Layout.ERROR_FLAGS) & Layout.ERRF_LOG_TRUNCATED) == 0) {
            return false;
        }
        long removed = frame.errorLong(Layout.ERROR_OFFSET);
        long resume = frame.outLong(Layout.READ_RESULT_NEXT_OFFSET);
        awaited = Math.min(awaited, removed);
        if (position > removed || resume != removed) {
            end = at;
            position = resume;
            throw Failure.of(status, frame).resumingAt(resume);
        }
        ByteBuffer bytes = memory.bytes;
        int kept = at;
        while (kept < end && bytes.getLong(kept + Packed.ENTRY_OFFSET) < removed) {
            kept += bytes.getInt(kept);
        }
        end = kept;
        return true;
    }

    /** What was lent before is of no meaning any more; with klog.debug it is seen at once. */
    private static void spoil(ByteBuffer lent) {
        for (int i = 0; i < lent.capacity(); i++) {
            lent.put(i, (byte) 0xdb);
        }
    }

    private void enter() {
        if (!busy.compareAndSet(false, true)) {
            throw new ConcurrentModificationException("a cursor takes one call at a time");
        }
    }

    /**
     * Moves the cursor. The next read checks the offset.
     *
     * @param offset the new position, or a constant as for {@link KlogLog#cursor(long)}
     */
    public void seek(long offset) {
        long target = log.cursorOffset(offset);
        enter();
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().cursorSeek(id(frame), target, frame.error()));
            discardBuffer();
            position = resolve(target);
        } finally {
            frame.give();
            busy.set(false);
        }
    }

    /**
     * Moves the cursor to the first of the last records that it can return, or to the log start offset if there are fewer.
     * It counts records, so the offsets that compaction, markers and the isolation level leave out do not matter.
     * Corrupt records are not counted, and the read that reaches them reports them.
     *
     * @param count the number of records; 0 moves to the end of what the cursor can read
     * @throws IllegalArgumentException if the count is negative
     */
    public void seekTail(long count) {
        if (count < 0) {
            throw new IllegalArgumentException("invalid count " + count + ": the number of records must not be negative");
        }
        enter();
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().cursorSeekTail(id(frame), count, frame.error()));
            discardBuffer();
            frame.check(Library.calls().cursorPosition(id(frame), frame.number(), frame.error()));
            position = frame.numberValue();
        } finally {
            frame.give();
            busy.set(false);
        }
    }

    private void discardBuffer() {
        at = 0;
        end = 0;
        awaited = 0;
    }

    /**
     * The offset to commit once the returned records are processed. An iterator's {@code hasNext()} never moves it past a record.
     *
     * @return an offset; the next record's may be higher
     */
    public long position() {
        return position;
    }

    /**
     * Returns how many offsets {@link KlogGroup#resume} skipped because retention had deleted the group's position. A group in
     * {@code klog.retention.groups} that has never committed counts from offset 0.
     *
     * @return the count; 0 for any other cursor
     */
    public long skipped() {
        return Call.number((calls, frame) -> calls.cursorSkipped(id(frame), frame.number(), frame.error()));
    }

    /**
     * Iterates up to the log end over copies, which the caller may keep.
     *
     * @return the records; iterating advances this cursor
     */
    public Iterable<RecordCopy> copies() {
        return () -> iterator(RecordView::copy);
    }

    /**
     * Iterates up to the log end without copying. Every element is the same reused view; to keep records, use {@link #copies()}.
     *
     * @return an iterator that advances this cursor
     */
    @Override
    public Iterator<RecordView> iterator() {
        return iterator(Function.identity());
    }

    private <T> Iterator<T> iterator(Function<RecordView, T> convert) {
        return new Iterator<T>() {
            @Override
            public boolean hasNext() {
                return isBuffered() || fetch(false);
            }

            @Override
            public T next() {
                RecordView record = Cursor.this.next();
                if (record == null) {
                    throw new NoSuchElementException();
                }
                return convert.apply(record);
            }
        };
    }

    /** Closes the cursor, wakes a waiting read and invalidates its record views. */
    @Override
    public void close() {
        if (handle.close()) {
            Wait wait = waiting.get();
            if (wait != null) {
                wait.cancel(Status.CLOSED);
            }
        }
    }
}
