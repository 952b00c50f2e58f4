package io.klog;

import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Objects;

/**
 * A copy of a record, independent of its cursor. The accessors return its arrays without copying. Two copies are equal if
 * their offsets, timestamps, keys, values and headers are.
 */
public final class RecordCopy {
    private final long offset;
    private final long timestamp;
    private final byte[] key;
    private final byte[] value;
    private final List<Header> headers;

    RecordCopy(long offset, long timestamp, byte[] key, byte[] value, List<Header> headers) {
        this.offset = offset;
        this.timestamp = timestamp;
        this.key = key;
        this.value = value;
        this.headers = headers;
    }

    /**
     * The record's offset.
     *
     * @return the offset
     */
    public long offset() {
        return offset;
    }

    /**
     * The record's timestamp.
     *
     * @return in ms since 1970; -1 for none
     */
    public long timestamp() {
        return timestamp;
    }

    /**
     * The key.
     *
     * @return its bytes; null without one
     */
    public byte[] key() {
        return key;
    }

    /**
     * The value.
     *
     * @return its bytes; null for a tombstone
     */
    public byte[] value() {
        return value;
    }

    /**
     * The headers.
     *
     * @return in order
     */
    public List<Header> headers() {
        return Collections.unmodifiableList(headers);
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof RecordCopy)) {
            return false;
        }
        RecordCopy that = (RecordCopy) other;
        return offset == that.offset && timestamp == that.timestamp && Arrays.equals(key, that.key)
                && Arrays.equals(value, that.value) && headers.equals(that.headers);
    }

    @Override
    public int hashCode() {
        return Objects.hash(offset, timestamp, Arrays.hashCode(key), Arrays.hashCode(value), headers);
    }

    /** Describes the record with the sizes of its key and values, not their contents. */
    @Override
    public String toString() {
        return "RecordCopy(offset=" + offset + ", timestamp=" + timestamp + ", key=" + size(key) + ", value=" + size(value)
                + ", headers=" + headers + ")";
    }

    private static String size(byte[] bytes) {
        return bytes == null ? "null" : bytes.length + " bytes";
    }
}
