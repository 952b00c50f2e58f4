package io.klog;

/** Where a record is stored. */
public final class Position {
    private final int partition;
    private final long offset;

    Position(int partition, long offset) {
        this.partition = partition;
        this.offset = offset;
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
        return offset;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Position && partition == ((Position) other).partition && offset == ((Position) other).offset;
    }

    @Override
    public int hashCode() {
        return 31 * partition + Long.hashCode(offset);
    }

    @Override
    public String toString() {
        return "Position(partition=" + partition + ", offset=" + offset + ")";
    }
}
