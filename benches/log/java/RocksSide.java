import java.nio.ByteBuffer;
import java.nio.file.Path;
import org.rocksdb.CompressionType;
import org.rocksdb.FlushOptions;
import org.rocksdb.Options;
import org.rocksdb.RocksDB;
import org.rocksdb.RocksDBException;
import org.rocksdb.RocksIterator;
import org.rocksdb.WriteBatch;
import org.rocksdb.WriteOptions;

/** Stores each value under its index. */
final class RocksSide implements Side {
    static {
        RocksDB.loadLibrary();
    }

    private final Options options = new Options().setCreateIfMissing(true).setCompressionType(CompressionType.NO_COMPRESSION);
    private final WriteOptions unsynced = new WriteOptions();
    private final WriteBatch batch = new WriteBatch();
    private final ByteBuffer key = ByteBuffer.allocate(Long.BYTES);
    private final RocksDB db;
    private long end;

    RocksSide(Path dir) throws RocksDBException {
        db = RocksDB.open(options, dir.toString());
    }

    @Override
    public void append(byte[] value, int count) throws RocksDBException {
        batch.clear();
        for (int i = 0; i < count; i++) {
            batch.put(key.putLong(0, end++).array(), value);
        }
        db.write(unsynced, batch);
    }

    @Override
    public void finishAppends() throws RocksDBException {
        try (FlushOptions flush = new FlushOptions()) {
            db.flush(flush.setWaitForFlush(true));
        }
    }

    @Override
    public byte[] get(long index) throws RocksDBException {
        return db.get(key.putLong(0, index).array());
    }

    @Override
    public long scan() {
        long seen = 0;
        try (RocksIterator all = db.newIterator()) {
            for (all.seekToFirst(); all.isValid(); all.next()) {
                seen++;
                Calls.sink += all.value()[0];
            }
        }
        return seen;
    }

    @Override
    public void close() {
        db.close();
        batch.close();
        unsynced.close();
        options.close();
    }
}
