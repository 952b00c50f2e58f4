package io.klog;

import static io.klog.ErrorsTest.bytes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.CorruptRecordException;
import io.klog.errors.KlogClosedException;
import java.io.IOException;
import java.io.RandomAccessFile;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.function.Supplier;
import java.util.stream.LongStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Gets of single records from a log. */
class GetTest {
    @TempDir
    Path dir;

    private static Object outcome(Supplier<Optional<RecordCopy>> get) {
        try {
            return get.get();
        } catch (KlogException e) {
            return List.of(e.getClass(), e.status(), e.offset(), e.resumeOffset(), e.partition());
        }
    }

    private static Optional<RecordCopy> fromCursor(KlogLog log, long offset, Isolation isolation) {
        try (Cursor cursor = log.cursor(offset, new ReadOptions().isolation(isolation).maxRecords(1))) {
            if (offset == Cursor.FROM_LAST && isolation == Isolation.DECIDED) {
                // The last record is unknown while a transaction is open.
                cursor.forEach(record -> { });
                cursor.seek(offset);
            }
            long wanted = cursor.position();
            return Optional.ofNullable(cursor.next()).filter(record -> record.offset() == wanted).map(RecordView::copy);
        }
    }

    private static void assertGetsMatchCursors(KlogLog log) {
        long[] offsets = LongStream.concat(LongStream.rangeClosed(-9, 9),
                LongStream.of(Cursor.FROM_EARLIEST, Cursor.FROM_LATEST, Cursor.FROM_LAST)).toArray();
        for (Isolation isolation : Isolation.values()) {
            for (long offset : offsets) {
                assertEquals(outcome(() -> fromCursor(log, offset, isolation)), outcome(() -> log.get(offset, isolation)),
                        isolation + " at " + offset);
            }
        }
    }

    @Test
    void aGetReturnsWhatANewCursorFindsAtTheOffset() {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            log.configure(KlogConfig.topic().set("max.message.bytes", 4 << 20));
            assertGetsMatchCursors(log);
            log.append(new RecordBatchBuilder().add(null, null).add(bytes("k"), new byte[0])
                    .add(5, bytes("k"), new byte[5000], List.of(new Header("h", null), new Header("i", bytes("j")))));
            log.append(null, new byte[2 << 20]);
            log.append(new RecordBatchBuilder().add(null, bytes("aborted")), new AppendOptions().producer(7, 0, 0).transactional());
            log.endTransaction(7, 0, false, 0);
            log.append(null, bytes("plain"));
            log.append(new RecordBatchBuilder().add(null, bytes("open")), new AppendOptions().producer(8, 0, 0).transactional());
            assertEquals(2 << 20, log.get(3, Isolation.LOG_END).orElseThrow().value().length);
            assertGetsMatchCursors(log);
            log.deleteRecords(1);
            assertGetsMatchCursors(log);
            log.truncateTo(3);
            log.append(null, bytes("replaced"));
            assertGetsMatchCursors(log);
            log.delete();
            assertGetsMatchCursors(log);
        }
    }

    @Test
    void everyGetOfACorruptRecordThrows() throws IOException {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            for (int n = 0; n < 3; n++) {
                log.append(null, bytes("x"));
            }
            try (RandomAccessFile file = new RandomAccessFile(dir.resolve("t-0/00000000000000000000.log").toFile(), "rw")) {
                // The value of the second batch.
                file.seek(file.length() / 3 * 2 - 2);
                file.write('y');
            }
            for (int n = 0; n < 2; n++) {
                assertThrows(CorruptRecordException.class, () -> log.get(1, Isolation.LOG_END));
            }
            assertTrue(log.get(2, Isolation.LOG_END).isPresent());
            assertGetsMatchCursors(log);
            log.close();
            assertThrows(KlogClosedException.class, () -> log.get(2, Isolation.LOG_END));
        }
    }
}
