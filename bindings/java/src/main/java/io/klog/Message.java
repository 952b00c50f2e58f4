package io.klog;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Executor;

/** A record that a {@link Store} returns. The caller may keep it. An interrupt does not affect its answers, such as {@link #ack}. */
public final class Message {
    /** An answer waits for the store's owner until its subscription or the store is closed. */
    private static final long ANSWER_TIMEOUT_MS = -1;

    final Store store;
    /** Null unless {@link Topic#work} has passed this record to a handler. */
    volatile HandlerScope scope;
    final byte[] delivery;
    private final RecordCopy record;
    private final long missed;
    private final int partition;
    private final int attempt;

    Message(Store store, RecordCopy record, byte[] delivery) {
        this.store = store;
        this.record = record;
        this.delivery = delivery;
        ByteBuffer fields = ByteBuffer.wrap(delivery).order(ByteOrder.LITTLE_ENDIAN);
        missed = fields.getLong(Layout.DELIVERY_MISSED);
        partition = fields.getInt(Layout.DELIVERY_PARTITION);
        attempt = fields.getInt(Layout.DELIVERY_ATTEMPT);
    }

    /**
     * The key, not copied.
     *
     * @return its bytes, or null
     */
    public byte[] key() {
        return record.key();
    }

    /**
     * The value, not copied.
     *
     * @return its bytes, or null
     */
    public byte[] value() {
        return record.value();
    }

    /**
     * Decodes the key as UTF-8.
     *
     * @return the text, or null
     */
    public String keyText() {
        return key() == null ? null : new String(key(), StandardCharsets.UTF_8);
    }

    /**
     * Decodes the value as UTF-8.
     *
     * @return the text, or null
     */
    public String valueText() {
        return value() == null ? null : new String(value(), StandardCharsets.UTF_8);
    }

    /**
     * The headers.
     *
     * @return in order
     */
    public List<Header> headers() {
        return record.headers();
    }

    /**
     * The record's timestamp.
     *
     * @return in ms since 1970; -1 for none
     */
    public long timestamp() {
        return record.timestamp();
    }

    /**
     * The record's partition.
     *
     * @return its number
     */
    public int partition() {
        return partition;
    }

    /**
     * The record's offset.
     *
     * @return the offset in its partition
     */
    public long offset() {
        return record.offset();
    }

    /**
     * The records before this one that were deleted unread, or skipped as corrupt.
     *
     * @return their number
     */
    public long missed() {
        return missed;
    }

    /**
     * The attempt that this delivery starts in a work queue.
     *
     * @return its number, from 1
     */
    public int attempt() {
        return attempt;
    }

    /**
     * Acknowledges the record and, in a subscription in order, the earlier ones of its partition. This survives a crash, is
     * synced within 100 ms, and can be repeated. The subscription must still be open.
     *
     * @throws io.klog.errors.NotHeldException if the record will be delivered again
     */
    public void ack() {
        Call.run((calls, frame) -> calls.storeAck(store.handle.id, in(frame), StoreCall.in(frame, ANSWER_TIMEOUT_MS, 0, 0),
                frame.error()));
    }

    /**
     * As {@link #ack} for several records, on all their partitions. It is not atomic: after a NotHeldException the other records
     * are acknowledged, and after another exception only some may be.
     *
     * @param messages records of one {@link Store}
     * @throws io.klog.errors.NotHeldException if a record will be delivered again
     */
    public static void ackMany(Collection<Message> messages) {
        Message[] all = messages.toArray(new Message[0]);
        if (all.length == 0) {
            return;
        }
        Store store = all[0].store;
        ByteBuffer deliveries = ByteBuffer.allocate(Math.multiplyExact(all.length, Layout.DELIVERY_SIZE));
        for (Message message : all) {
            if (message.store != store) {
                throw new IllegalArgumentException("the messages belong to different Stores; acknowledge those of each Store separately");
            }
            deliveries.put(message.delivery);
        }
        Call.run((calls, frame) -> calls.storeAckMany(store.handle.id, frame.put(deliveries.array()), all.length,
                StoreCall.in(frame, ANSWER_TIMEOUT_MS, 0, 0), frame.error()));
    }

    /**
     * Ends a worker's attempt as failed. The record is delivered again after its delay, or becomes a dead letter after the last
     * attempt.
     *
     * @param reason for the dead letter; may be null
     */
    public void retry(String reason) {
        nack(Workers.isCurrentStopping() ? Layout.NACK_IN_SHUTDOWN : Layout.NACK_RETRY, 0, reason);
    }

    /**
     * Makes a worker's record a dead letter now.
     *
     * @param reason for the dead letter; may be null
     */
    public void reject(String reason) {
        nack(Layout.NACK_REJECT, 0, reason);
    }

    /**
     * Has a worker's record delivered again later. The attempt does not count.
     *
     * @param delay the time until then
     */
    public void postpone(Duration delay) {
        nack(Layout.NACK_POSTPONE, delay.isNegative() ? 0 : StoreCall.millis(delay), null);
    }

    /**
     * Marks this thread's writes as the output of this record, as {@link Topic#work} does in a handler. Use it in a receive loop, or
     * in a handler's thread pool. The writes may use the handlers' share of a full store. If the job's time limit passes while one
     * waits for space, it throws NotHeldException, and no attempt is lost.
     *
     * <p>For a job of {@link Topic#work}, the writes stop waiting when the work stops, and the mark ends when the handler returns.
     *
     * @return the scope of the mark, for try-with-resources
     */
    public HandlingScope handling() {
        return new HandlingScope(this);
    }

    /**
     * Returns an executor that runs each subtask of this job's handler as in {@link #handling}. A thread that the handler starts
     * needs no such executor.
     *
     * @param pool runs the tasks
     * @return an executor that passes each task to the pool
     * @throws IllegalStateException if this record is not a job of {@link Topic#work}
     */
    public Executor executor(Executor pool) {
        Objects.requireNonNull(pool, "pool");
        HandlerScope job = scope;
        if (job == null) {
            throw new IllegalStateException("only a job of Topic.work has subtasks");
        }
        return task -> pool.execute(() -> job.run(task));
    }

    private void nack(int how, long delayMs, String reason) {
        Call.run((calls, frame) -> calls.storeNack(store.handle.id, in(frame), how, delayMs, frame.put(reason == null ? "" : reason),
                frame.length(), StoreCall.in(frame, ANSWER_TIMEOUT_MS, 0, 0), frame.error()));
    }

    /** Makes sure that the running attempt is not the last. */
    void spareAttempt(long timeoutMs) {
        Call.run((calls, frame) -> calls.storeNack(store.handle.id, in(frame), Layout.NACK_SPARE, 0, frame.put(""), frame.length(),
                StoreCall.in(frame, timeoutMs, 0, 0), frame.error()));
    }

    /** Postpones a job whose handler has failed for lack of space. The store chooses the delay. */
    void awaitSpace(String reason) {
        nack(Layout.NACK_POSTPONE, -1, reason == null || reason.isEmpty() ? "the store is full" : reason);
    }

    /** Whether an operator has retried or discarded the job. */
    boolean isRevoked(long timeoutMs) {
        return isRevoked(timeoutMs, 0);
    }

    /** Whether the attempt of a job that has run for its time limit is over. Throws only if the owner does not answer. */
    boolean hasEnded(long timeoutMs) {
        try {
            return isRevoked(timeoutMs, Layout.CALL_IN_HANDLER);
        } catch (KlogException | IllegalStateException failed) {
            if (failed instanceof KlogException && ((KlogException) failed).status() == Status.TIMED_OUT) {
                throw failed;
            }
            return true;
        }
    }

    private boolean isRevoked(long timeoutMs, int flags) {
        return Call.number((calls, frame) -> calls.storeIsRevoked(store.handle.id, in(frame), StoreCall.in(frame, timeoutMs, 0, flags),
                frame.number(), frame.error())) != 0;
    }

    /** Writes the klog_delivery. */
    long in(Frame frame) {
        return frame.put(delivery);
    }

    @Override
    public String toString() {
        return "Message(partition=" + partition + ", attempt=" + attempt + ", missed=" + missed + ", " + record + ")";
    }
}
