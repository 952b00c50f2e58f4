import io.klog.KlogLog;
import java.nio.ByteBuffer;
import java.util.zip.CRC32C;

/** The floor of a scan: it reads stored batches, verifies them, and finds each key and value in place. */
final class BareScan {
    // Positions in a batch. Its length does not count the bytes before LENGTH_END.
    private static final int LENGTH_AT = 8;
    private static final int LENGTH_END = 12;
    private static final int CRC_AT = 17;
    private static final int ATTRIBUTES_AT = 21;
    private static final int COUNT_AT = 57;
    private static final int HEADER_BYTES = 61;

    private static final ByteBuffer STORED = ByteBuffer.allocateDirect(1 << 20);
    private static int at;

    static void scan(KlogLog log, long records) {
        CRC32C crc = new CRC32C();
        ByteBuffer covered = STORED.duplicate();
        for (long next = 0; next < records; ) {
            long until = log.read(next, STORED.clear()).nextOffset();
            STORED.clear();
            at = 0;
            while (next < until) {
                crc.reset();
                crc.update(covered.limit(at + LENGTH_END + STORED.getInt(at + LENGTH_AT)).position(at + ATTRIBUTES_AT));
                if ((int) crc.getValue() != STORED.getInt(at + CRC_AT)) {
                    throw new IllegalStateException("wrong checksum at offset " + next);
                }
                int count = STORED.getInt(at + COUNT_AT);
                at += HEADER_BYTES;
                next += count;
                for (; count > 0; count--) {
                    readRecord();
                }
            }
        }
    }

    private static void readRecord() {
        int length = varint();
        int end = at + length;
        // The attributes, and then the deltas of the timestamp and the offset.
        at++;
        Calls.sink += varint() + varint();
        int keyBytes = varint();
        at += keyBytes;
        // The value's length and first byte.
        Calls.sink += varint() + STORED.get(at);
        at = end;
    }

    /** Reads a number that is not negative. */
    private static int varint() {
        for (int value = 0, shift = 0; ; shift += 7) {
            int next = STORED.get(at++);
            value |= (next & 127) << shift;
            if (next >= 0) {
                return value >>> 1;
            }
        }
    }
}
