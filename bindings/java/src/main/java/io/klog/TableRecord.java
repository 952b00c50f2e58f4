package io.klog;

import java.util.List;

/** A copy of a key's latest record. The accessors return its arrays without copying. */
public final class TableRecord {
    private final int partition;
    private final RecordCopy record;

    /** A call that writes one packed record and a klog_table_result. */
    interface Source {
        int into(Frame frame, DirectBuffer buffer, long out);
    }

    private TableRecord(int partition, RecordCopy record) {
        this.partition = partition;
        this.record = record;
    }

    /** Repeats a call until the record fits. Returns null if there is none. */
    static TableRecord read(Source source) {
        Frame frame = Frame.take();
        try {
            DirectBuffer buffer = frame.bulk(4096);
            long out = frame.out(Layout.TABLE_RESULT_SIZE);
            int status = source.into(frame, buffer, out);
            while (status == Status.BUFFER_TOO_SMALL.code()) {
                buffer = frame.bulk(DirectBuffer.grown(0, frame.outLong(Layout.TABLE_RESULT_BYTES_NEEDED)));
                status = source.into(frame, buffer, out);
            }
            if (status == Status.END.code()) {
                return null;
            }
            frame.check(status);
            return new TableRecord(frame.outInt(Layout.TABLE_RESULT_PARTITION), RecordView.copyFirst(buffer.bytes));
        } finally {
            frame.give();
        }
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
     * The record's offset, which {@link KlogTable#appendIf} takes as the expected one.
     *
     * @return the offset
     */
    public long offset() {
        return record.offset();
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
     * The key.
     *
     * @return its bytes, never null
     */
    public byte[] key() {
        return record.key();
    }

    /**
     * The value.
     *
     * @return its bytes, never null
     */
    public byte[] value() {
        return record.value();
    }

    /**
     * The headers.
     *
     * @return in order
     */
    public List<Header> headers() {
        return record.headers();
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof TableRecord && partition == ((TableRecord) other).partition && record.equals(((TableRecord) other).record);
    }

    @Override
    public int hashCode() {
        return 31 * partition + record.hashCode();
    }

    @Override
    public String toString() {
        return "TableRecord(partition=" + partition + ", " + record + ")";
    }
}
