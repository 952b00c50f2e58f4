package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.Iterator;
import java.util.NoSuchElementException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Where a cursor starts, and its position while an iterator uses it. */
class IteratorTest {
    private static final int RECORDS = 10;

    private KlogManager manager;
    private KlogLog log;

    /** The records are large enough that the cursor refills its buffer. Offset 6 has the largest timestamp. */
    @BeforeEach
    void open(@TempDir Path dir) {
        manager = KlogManager.open(dir);
        log = manager.logOrCreate("t", 0);
        for (int n = 0; n < RECORDS; n++) {
            log.append(n == 6 ? 2000 : 1000, null, new byte[6000]);
        }
    }

    @AfterEach
    void close() {
        manager.close();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void committingThePositionAfterHasNextSkipsNothing(boolean copies) {
        KlogGroup group = log.group("g");
        for (long expected : new long[] {3, 6, 9, RECORDS}) {
            try (Cursor cursor = group.resume(OffsetReset.EARLIEST, null)) {
                Iterator<?> records = copies ? cursor.copies().iterator() : cursor.iterator();
                for (int taken = 0; records.hasNext() && taken < 3; taken++) {
                    records.next();
                }
                group.commit(cursor.position(), Durability.PAGE_CACHE);
            }
            assertEquals(expected, group.committed().orElseThrow());
        }
    }

    @Test
    void hasNextConsumesNothing() {
        try (Cursor cursor = log.cursor(0)) {
            for (int n = 0; n < RECORDS; n++) {
                assertTrue(cursor.iterator().hasNext());
                assertTrue(cursor.copies().iterator().hasNext());
                assertEquals(n, cursor.position());
                assertEquals(n, cursor.next().offset());
            }
            assertFalse(cursor.iterator().hasNext());
            assertThrows(NoSuchElementException.class, cursor.iterator()::next);
            assertEquals(RECORDS, cursor.position());
        }
    }

    @Test
    void anIteratorFollowsASeek() {
        try (Cursor cursor = log.cursor(0)) {
            Iterator<RecordCopy> records = cursor.copies().iterator();
            assertTrue(records.hasNext());
            cursor.seek(7);
            assertEquals(7, records.next().offset());
        }
    }

    @Test
    void aLookupByTimeDoesNotMistakeACursorConstantForATime() {
        assertEquals(log.offsetForTime(KlogLog.EARLIEST), log.offsetForTime(Cursor.FROM_EARLIEST));
        assertEquals(RECORDS, log.offsetForTime(Cursor.FROM_LATEST).orElseThrow().offset());
        assertThrows(IllegalArgumentException.class, () -> log.offsetForTime(Cursor.FROM_LAST));
    }

    @Test
    void aCursorAcceptsTheConstantsOfKlogLog() {
        log.deleteRecords(2);
        try (Cursor cursor = log.cursor(KlogLog.EARLIEST)) {
            assertEquals(2, cursor.next().offset());
            cursor.seek(KlogLog.MAX_TIMESTAMP);
            assertEquals(6, cursor.next().offset());
            cursor.seek(KlogLog.EARLIEST);
            assertEquals(2, cursor.position());
        }
        assertEquals(2, log.get(KlogLog.EARLIEST, Isolation.LOG_END).orElseThrow().offset());
        try (Cursor cursor = log.cursor(KlogLog.LATEST)) {
            assertNull(cursor.next());
            log.append(null, new byte[1]);
            assertEquals(RECORDS, cursor.next().offset());
        }
        try (KlogLog empty = manager.logOrCreate("empty", 0); Cursor cursor = empty.cursor(KlogLog.MAX_TIMESTAMP)) {
            assertNull(cursor.next());
        }
    }
}
