package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.OffsetOutOfRangeException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** With default options, no call destroys or invents records. */
class OrdinaryCallsTest {
    private static final byte[] VALUE = {'v'};

    private static void appendInTransaction(KlogLog log, long producer) {
        log.append(new RecordBatchBuilder().add(null, VALUE), new AppendOptions().producer(producer, 0, 0).transactional());
    }

    @Test
    void aDefaultReaderSkipsAbortedRecordsAndFailsOrWaitsAtAnOpenTransaction(@TempDir Path dir) throws InterruptedException {
        try (KlogManager manager = KlogManager.open(dir)) {
            KlogLog log = manager.logOrCreate("t", 0);
            appendInTransaction(log, 1);
            log.endTransaction(1, 0, false, 0);
            appendInTransaction(log, 7);
            assertFalse(log.get(0, Isolation.DECIDED).isPresent());
            assertTrue(log.get(0, Isolation.LOG_END).isPresent());
            Cursor cursor = log.cursor(0);
            KlogException stopped = assertThrows(KlogException.class, cursor::next);
            assertEquals(Status.WOULD_BLOCK, stopped.status());
            assertTrue(stopped.getMessage().contains("producer 7"), stopped.getMessage());
            assertNull(cursor.next(Duration.ofMillis(5)));
            CompletableFuture<Void> commit = CompletableFuture.runAsync(() -> log.endTransaction(7, 0, true, 0));
            assertEquals(2, cursor.next(Duration.ofMinutes(1)).offset());
            commit.join();
        }
    }

    @Test
    void aCursorFailsOnceAfterItHasMissedATombstone(@TempDir Path dir) throws InterruptedException {
        byte[] deleted = {'d'};
        byte[] kept = {'k'};
        KlogConfig config = KlogConfig.topic().set("cleanup.policy", "compact").set("delete.retention.ms", "2");
        try (KlogManager manager = KlogManager.open(dir)) {
            KlogLog log = manager.log(new TopicPartition("t", 0), new KlogLogOptions().create(true).config(config));
            log.append(deleted, VALUE);
            Cursor cursor = log.cursor(0);
            assertEquals(0, cursor.next().offset());
            log.append(deleted, null);
            // The first pass removes the value, and the second one its tombstone.
            for (int pass = 0; pass < 2; pass++) {
                Thread.sleep(10);
                log.append(kept, VALUE);
                log.clean(new CleanOptions().roll(true));
            }
            assertThrows(OffsetOutOfRangeException.class, cursor::next);
            assertEquals(3, cursor.next().offset());
        }
    }

    @Test
    void aWarningHasNoControlCharacters() {
        assertEquals("a\\u001b[2J\\u000ab", Loggers.withoutControls("a\033[2J\nb"));
    }

    @Test
    void theTimestampZeroMeansNowAndANegativeOffsetDeletesNothing(@TempDir Path dir) {
        try (KlogManager manager = KlogManager.open(dir)) {
            KlogLog log = manager.logOrCreate("t", 0);
            long before = System.currentTimeMillis();
            log.append(0, null, VALUE);
            log.append(new RecordBatchBuilder().add(0, null, VALUE));
            assertThrows(OffsetOutOfRangeException.class, () -> log.deleteRecords(-1));
            Cursor cursor = log.cursor(0);
            assertTrue(cursor.next().timestamp() >= before && cursor.next().timestamp() >= before);
        }
    }
}
