package io.klog;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/**
 * A record in its {@link Cursor}'s buffer, valid until the next call on the cursor, which reuses the view. Use {@link
 * #copy()} to keep it. Accessors do not allocate unless they return a copy.
 */
public final class RecordView {
    private ByteBuffer memory;
    private ByteBuffer key;
    private ByteBuffer value;
    private int at;
    private int flags;
    private int keyAt;
    private int keyLength;
    private int valueAt;
    private int valueLength;
    private int partition;

    RecordView() {
    }

    /** Copies the first record of a packed buffer. It needs none of the windows that {@link #open} allocates. */
    static RecordCopy copyFirst(ByteBuffer packed) {
        RecordView view = new RecordView();
        view.memory = packed;
        view.moveTo(Packed.HEAD);
        return view.copy();
    }

    /** Looks into another buffer from now on. */
    void open(ByteBuffer buffer) {
        memory = buffer;
        key = buffer.asReadOnlyBuffer();
        value = buffer.asReadOnlyBuffer();
    }

    /** Selects the record whose entry starts at this position. Returns the position of the next entry. */
    int moveTo(int position) {
        at = position;
        // Each access to a buffer checks its bounds, so adjacent fields are read together.
        long start = memory.getLong(position);
        long lengths = memory.getLong(position + Packed.ENTRY_KEY_LENGTH);
        flags = (int) (start >>> Byte.SIZE * Packed.ENTRY_FLAGS);
        keyLength = (int) lengths;
        valueLength = (int) (lengths >>> Integer.SIZE);
        if ((flags & Packed.IN_PLACE) != 0) {
            long positions = memory.getLong(position + Packed.ENTRY);
            keyAt = (int) positions;
            valueAt = (int) (positions >>> Integer.SIZE);
        } else {
            keyAt = position + Packed.ENTRY;
            valueAt = keyAt + keyLength;
        }
        return position + (int) start;
    }

    void setPartition(int number) {
        partition = number;
    }

    /**
     * The partition that holds the record.
     *
     * @return its number
     */
    public int partition() {
        return partition;
    }

    /**
     * The record's offset.
     *
     * @return the offset
     */
    public long offset() {
        return memory.getLong(at + Packed.ENTRY_OFFSET);
    }

    /**
     * The record's timestamp.
     *
     * @return in ms since 1970; -1 for none
     */
    public long timestamp() {
        return memory.getLong(at + Packed.ENTRY_TIMESTAMP);
    }

    /**
     * Whether its time is that of the append.
     *
     * @return false if the producer gave it
     */
    public boolean isLogAppendTime() {
        return (flags & Packed.LOG_APPEND_TIME) != 0;
    }

    /**
     * Whether it is a control record, such as a transaction's marker.
     *
     * @return true if it is
     */
    public boolean isControl() {
        return (flags & Packed.CONTROL) != 0;
    }

    /**
     * Whether it belongs to a transaction.
     *
     * @return true if it does
     */
    public boolean isTransactional() {
        return (flags & Packed.TRANSACTIONAL) != 0;
    }

    /**
     * Leader epoch of its batch.
     *
     * @return the epoch; -1 for none
     */
    public int leaderEpoch() {
        return memory.getInt(at + Packed.ENTRY_EPOCH);
    }

    /**
     * Its producer's sequence number.
     *
     * @return the number; -1 for none
     */
    public int sequence() {
        return memory.getInt(at + Packed.ENTRY_SEQUENCE);
    }

    /**
     * Whether it has a key.
     *
     * @return false if the key is null
     */
    public boolean hasKey() {
        return (flags & Packed.HAS_KEY) != 0;
    }

    /**
     * Whether it has a value.
     *
     * @return false for a tombstone
     */
    public boolean hasValue() {
        return (flags & Packed.HAS_VALUE) != 0;
    }

    /**
     * How long the key is.
     *
     * @return bytes; 0 for null too
     */
    public int keySize() {
        return keyLength;
    }

    /**
     * How long the value is.
     *
     * @return bytes; 0 for null too
     */
    public int valueSize() {
        return valueLength;
    }

    /**
     * The key, in the cursor's memory: valid until the next call on the cursor or of this method.
     *
     * @return read-only, the same buffer each time, reset to big-endian and without a mark; null without a key
     */
    public ByteBuffer key() {
        return hasKey() ? window(key, keyAt, keyLength) : null;
    }

    /**
     * The value, in the cursor's memory: valid until the next call on the cursor or of this method.
     *
     * @return read-only, the same buffer each time, reset to big-endian and without a mark; null for a tombstone
     */
    public ByteBuffer value() {
        return hasValue() ? window(value, valueAt, valueLength) : null;
    }

    /** Selects a range of a reused buffer, and discards the mark and byte order that the caller may have set. */
    private static ByteBuffer window(ByteBuffer of, int from, int length) {
        of.clear();
        of.order(ByteOrder.BIG_ENDIAN);
        of.limit(from + length);
        of.position(from);
        return of;
    }

    /**
     * A copy of the key.
     *
     * @return its bytes; null without a key
     */
    public byte[] keyBytes() {
        return hasKey() ? bytes(keyAt, keyLength) : null;
    }

    /**
     * A copy of the value.
     *
     * @return its bytes; null for a tombstone
     */
    public byte[] valueBytes() {
        return hasValue() ? bytes(valueAt, valueLength) : null;
    }

    /**
     * How many headers it has.
     *
     * @return the count
     */
    public int headerCount() {
        return memory.getInt(at + Packed.ENTRY_HEADER_COUNT);
    }

    /**
     * Copies of the headers.
     *
     * @return in order
     */
    public List<Header> headers() {
        int count = headerCount();
        if (count == 0) {
            return Collections.emptyList();
        }
        List<Header> headers = new ArrayList<>(count);
        int from = (flags & Packed.IN_PLACE) != 0 ? at + Packed.ENTRY + Long.BYTES : valueAt + valueLength;
        for (int i = 0; i < count; i++) {
            int nameLength = memory.getInt(from);
            int length = memory.getInt(from + 4);
            from += 8;
            String name = new String(bytes(from, nameLength), StandardCharsets.UTF_8);
            from += nameLength;
            headers.add(new Header(name, length == Packed.NULL_LENGTH ? null : bytes(from, length)));
            from += Math.max(length, 0);
        }
        return headers;
    }

    private byte[] bytes(int from, int length) {
        byte[] copy = new byte[length];
        ByteBuffer source = memory.duplicate();
        source.position(from);
        source.get(copy);
        return copy;
    }

    /**
     * Copies the record, so that it outlives the next call on the cursor.
     *
     * @return a copy of everything
     */
    public RecordCopy copy() {
        return new RecordCopy(offset(), timestamp(), keyBytes(), valueBytes(), headers());
    }

    @Override
    public String toString() {
        return "record " + offset() + " ts=" + timestamp() + " key=" + (hasKey() ? keyLength + " bytes" : "null") + " value="
                + (hasValue() ? valueLength + " bytes" : "null");
    }
}
