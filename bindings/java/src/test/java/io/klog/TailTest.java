package io.klog;

import static io.klog.ErrorsTest.bytes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.KlogClosedException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** A cursor that moves to the last records. */
class TailTest {
    @TempDir
    Path dir;

    private static List<Long> tail(Cursor cursor, long count) {
        cursor.seekTail(count);
        List<Long> offsets = new ArrayList<>();
        cursor.forEach(record -> offsets.add(record.offset()));
        return offsets;
    }

    @Test
    void theGapsOfCompactionAreNotCounted() {
        KlogLogOptions options = new KlogLogOptions().create(true).config(KlogConfig.topic().set("cleanup.policy", "compact"));
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.log(new TopicPartition("t", 0), options)) {
            for (String key : "a b x x c x x x x x".split(" ")) {
                log.append(bytes(key), bytes("v"));
            }
            assertEquals(4, log.clean(new CleanOptions().roll(true)).recordsKept());
            try (Cursor cursor = log.cursor(Cursor.FROM_LATEST)) {
                assertEquals(List.of(1L, 4L, 9L), tail(cursor, 3));
                assertEquals(List.of(9L), tail(cursor, 1));
                assertEquals(List.of(0L, 1L, 4L, 9L), tail(cursor, Long.MAX_VALUE));
                assertEquals(List.of(), tail(cursor, 0));
                assertEquals(10, cursor.position());
            }
        }
    }

    @Test
    void onlyTheRecordsThatTheCursorReturnsAreCounted() {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            RecordBatchBuilder two = new RecordBatchBuilder().add(null, bytes("x")).add(null, bytes("y"));
            log.append(two);
            log.append(two, new AppendOptions().producer(7, 0, 0).transactional());
            log.endTransaction(7, 0, false, 0);
            try (Cursor all = log.cursor(0, new ReadOptions().isolation(Isolation.LOG_END));
                    Cursor committed = log.cursor(0, new ReadOptions().isolation(Isolation.READ_COMMITTED))) {
                assertEquals(List.of(3L), tail(all, 1));
                assertEquals(List.of(1L), tail(committed, 1));
            }
        }
    }

    @Test
    void aSeekDiscardsBufferedRecordsAndSetsThePosition() {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            for (int n = 0; n < 10; n++) {
                log.append(null, bytes("x"));
            }
            Cursor cursor = log.cursor(0);
            assertEquals(0, cursor.next().offset());
            assertThrows(IllegalArgumentException.class, () -> cursor.seekTail(-1));
            assertEquals(1, cursor.next().offset());
            cursor.seekTail(2);
            assertEquals(8, cursor.position());
            assertEquals(8, cursor.next().offset());
            log.deleteRecords(7);
            assertEquals(List.of(7L, 8L, 9L), tail(cursor, 5));
            cursor.close();
            assertThrows(KlogClosedException.class, () -> cursor.seekTail(1));
        }
    }
}
