import io.klog.Cursor;
import io.klog.Isolation;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.RecordBatchBuilder;
import io.klog.RecordView;

final class KlogSide implements Side {
    final KlogLog log;
    private final RecordBatchBuilder batch = new RecordBatchBuilder();

    KlogSide(KlogManager manager, int partition) {
        log = manager.logOrCreate("t", partition);
    }

    @Override
    public void append(byte[] value, int count) {
        if (count == 1) {
            log.append(KEY, value);
            return;
        }
        batch.clear();
        for (int i = 0; i < count; i++) {
            batch.add(KEY, value);
        }
        log.append(batch);
    }

    @Override
    public byte[] get(long index) {
        return log.get(index, Isolation.LOG_END).get().value();
    }

    @Override
    public long scan() {
        long seen = 0;
        try (Cursor cursor = log.cursor(Cursor.FROM_EARLIEST)) {
            for (RecordView record : cursor) {
                seen++;
                Calls.sink += record.value().get();
            }
        }
        return seen;
    }

    @Override
    public void close() {
        log.delete();
        log.close();
    }
}
