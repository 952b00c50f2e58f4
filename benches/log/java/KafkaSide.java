import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Optional;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.MemoryRecordsBuilder;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.storage.log.FetchIsolation;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Like klog, it verifies and decodes each batch that it reads. */
final class KafkaSide implements Side {
    private final UnifiedLog log;
    private final ByteBuffer buffer = ByteBuffer.allocate(1 << 20);

    KafkaSide(LogManager manager, int partition) throws IOException {
        log = manager.getOrCreateLog(new TopicPartition("t", partition), Optional.empty());
    }

    @Override
    public void append(byte[] value, int count) throws IOException {
        MemoryRecordsBuilder batch = MemoryRecords.builder(buffer.clear(), Compression.NONE, TimestampType.CREATE_TIME, 0);
        long now = System.currentTimeMillis();
        for (int i = 0; i < count; i++) {
            batch.append(now, KEY, value);
        }
        log.appendAsLeader(batch.build(), 0);
    }

    @Override
    public byte[] get(long index) throws IOException {
        RecordBatch batch = read(index, 1).firstBatch();
        batch.ensureValid();
        for (Record record : batch) {
            if (record.offset() == index) {
                return Utils.toArray(record.value());
            }
        }
        throw new IllegalStateException("no record at offset " + index);
    }

    @Override
    public long scan() throws IOException {
        long next = 0;
        while (next < log.logEndOffset()) {
            for (RecordBatch batch : read(next, 1 << 20).batches()) {
                batch.ensureValid();
                for (Record record : batch) {
                    Calls.sink += record.value().get();
                }
                next = batch.nextOffset();
            }
        }
        return next;
    }

    /** Reads at least one batch. */
    private MemoryRecords read(long offset, int maxBytes) throws IOException {
        FileRecords stored = (FileRecords) log.read(offset, maxBytes, FetchIsolation.LOG_END, true).records;
        ByteBuffer copy = ByteBuffer.allocate(stored.sizeInBytes());
        stored.readInto(copy, 0);
        return MemoryRecords.readableRecords(copy);
    }

    /** The manager owns the log. */
    @Override
    public void close() { }
}
