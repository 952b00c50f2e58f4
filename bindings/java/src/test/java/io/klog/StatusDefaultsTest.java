package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The Kafka codes and flags of the errors that the binding creates. */
class StatusDefaultsTest {
    private static final int KAFKA_STORAGE_ERROR = 56;

    @Test
    void everyStatusHasItsKafkaCodeAndFlags() throws IOException {
        for (String line : Files.readAllLines(Here.root().resolve("tests/data/statuses.txt"))) {
            if (line.startsWith("#")) {
                continue;
            }
            String[] row = line.split(" +");
            Status status = Status.valueOf(row[0]);
            int kafkaCode = status == Status.STALE_HANDLE ? KAFKA_STORAGE_ERROR : Integer.parseInt(row[2]);
            for (KlogException error : List.of(Failure.of(status.code()), Failure.of(status, "a message"))) {
                assertEquals(kafkaCode, error.kafkaCode(), line);
                assertEquals(row[3].equals("retriable"), error.retriable(), line);
                assertEquals(row[3].equals("fatal"), error.fatal(), line);
            }
        }
    }

    @Test
    void aTimeoutAndACloseHaveKafkaCodes(@TempDir Path dir) {
        KlogManager manager = KlogManager.open(dir);
        KlogLog log = manager.logOrCreate("t", 0);
        Cursor cursor = log.cursor(0);
        KlogException timeout = assertThrows(KlogException.class, () -> log.await(OffsetKind.LOG_END, 0, Duration.ZERO));
        manager.close();
        assertEquals("REQUEST_TIMED_OUT", timeout.error());
        assertTrue(timeout.retriable());
        assertEquals(KAFKA_STORAGE_ERROR, assertThrows(KlogException.class, cursor::next).kafkaCode());
        assertEquals(KAFKA_STORAGE_ERROR, assertThrows(KlogException.class, log::endOffset).kafkaCode());
        assertEquals(KAFKA_STORAGE_ERROR, assertThrows(KlogException.class, () -> log.append(null, new byte[1])).kafkaCode());
    }
}
