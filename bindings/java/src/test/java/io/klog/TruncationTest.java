package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.OffsetOutOfRangeException;
import java.nio.file.Path;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Truncations, and cursors whose log is truncated. */
class TruncationTest {
    private static void append(KlogLog log, String values) {
        values.chars().forEach(value -> log.append(1000, null, new byte[] {(byte) value}));
    }

    /** Up to {@code limit} values, with [first removed>resume offset] for a truncation. */
    private static String drain(Cursor cursor, int limit) {
        StringBuilder seen = new StringBuilder();
        for (int n = 0; n < limit; n++) {
            try {
                RecordView record = cursor.next();
                if (record == null) {
                    break;
                }
                seen.append((char) record.copy().value()[0]);
            } catch (OffsetOutOfRangeException e) {
                assertEquals(e.resumeOffset(), cursor.position());
                seen.append("[" + e.offset() + ">" + e.resumeOffset() + "]");
            }
        }
        return seen.toString();
    }

    @ParameterizedTest
    @CsvSource({"1, 3, bcxy", "3, 3, xy", "4, 3, [3>3]xy", "5, 3, [3>3]xy", "1, 0, [0>0]xy"})
    void bufferedRecordsDoNotOutliveATruncation(int taken, long target, String expected, @TempDir Path dir) {
        try (KlogManager manager = KlogManager.open(dir)) {
            KlogLog log = manager.logOrCreate("t", 0);
            append(log, "abcde");
            Cursor cursor = log.cursor(0);
            drain(cursor, taken);
            log.truncateTo(target);
            append(log, "xy");
            assertEquals(expected, drain(cursor, 99));
        }
    }

    @Test
    void aWaitingCursorOfAReadOnlyLogThrowsOnce(@TempDir Path dir) {
        try (KlogManager owner = KlogManager.open(dir)) {
            KlogLog log = owner.logOrCreate("t", 0);
            append(log, "abc");
            try (KlogManager reader = KlogManager.open(new KlogManagerOptions(dir).readOnly(true))) {
                Cursor cursor = reader.log(new TopicPartition("t", 0)).cursor(0);
                assertEquals("abc", drain(cursor, 99));
                log.truncateTo(1);
                append(log, "xy");
                assertEquals(1, assertThrows(OffsetOutOfRangeException.class, () -> cursor.next(Duration.ofMinutes(1))).resumeOffset());
                assertEquals("xy", drain(cursor, 99));
            }
        }
    }

    @Test
    void anExactTruncationRefusesAnOffsetInsideABatch(@TempDir Path dir) {
        try (KlogManager manager = KlogManager.open(dir)) {
            KlogLog log = manager.logOrCreate("t", 0);
            append(log, "a");
            log.append(new RecordBatchBuilder().add(null, new byte[] {'b'}).add(null, new byte[] {'c'}));
            Cursor cursor = log.cursor(0);
            assertEquals("a", drain(cursor, 1));
            assertEquals(1, assertThrows(OffsetOutOfRangeException.class, () -> log.truncateExactly(2)).offset());
            assertEquals(3, log.endOffset());
            assertFalse(log.truncateExactly(3));
            assertTrue(log.truncateExactly(1));
            append(log, "x");
            assertEquals("x", drain(cursor, 99));
        }
    }

    @Test
    void aFullTruncationSetsTheLogStart(@TempDir Path dir) {
        try (KlogManager manager = KlogManager.open(dir)) {
            KlogLog log = manager.logOrCreate("t", 0);
            log.truncateFully(100, 103);
            assertEquals(100, log.endOffset());
            assertEquals(103, log.info().logStartOffset());
        }
    }
}
