package io.klog;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;

/** A record that a {@link Store} returns. The caller may keep it. An interrupt does not affect its answers, such as {@link #ack}. */
public final class Message {
    /** An answer waits for the store's owner until its subscription or the store is closed. */
    private static final long ANSWER_TIMEOUT_MS = -1;

    final Store store;
    private final RecordCopy record;
    private final byte[] delivery;
    private final long missed;
    private final int partition;
    private final int attempt;

    Message(Store store, RecordCopy record, Frame frame) {
        this.store = store;
        this.record = record;
        delivery = frame.outBytes(0, Layout.DELIVERY_SIZE);
        missed = frame.outLong(Layout.DELIVERY_MISSED);
        partition = frame.outInt(Layout.DELIVERY_PARTITION);
        attempt = frame.outInt(Layout.DELIVERY_ATTEMPT);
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
     * Ends a worker's attempt as failed. The record is delivered again after its delay, or becomes a dead letter after the last
     * attempt.
     *
     * @param reason for the dead letter; may be null
     */
    public void retry(String reason) {
        nack(Layout.NACK_RETRY, 0, reason);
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

    private void nack(int how, long delayMs, String reason) {
        Call.run((calls, frame) -> calls.storeNack(store.handle.id, in(frame), how, delayMs, frame.put(reason == null ? "" : reason),
                frame.length(), StoreCall.in(frame, ANSWER_TIMEOUT_MS, 0, 0), frame.error()));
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
