package io.klog;

import static io.klog.ErrorsTest.bytes;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import io.klog.errors.KeyMismatchException;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.time.Duration;
import java.util.EnumSet;
import java.util.Iterator;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The garbage collector releases the handles of abandoned objects, but nothing that is still in use. */
class ReclaimTest {
    private static final byte[] KEY = bytes("key");

    @TempDir
    Path dir;
    private KlogManager manager;
    private KlogLog log;
    private long handles;

    @BeforeEach
    void open() {
        manager = KlogManager.open(dir);
        log = manager.logOrCreate("a", 0);
        log.append(KEY, bytes("first"));
        handles = manager.info().openHandles();
    }

    @AfterEach
    void close() {
        manager.close();
        Handle.forgetLeaks();
    }

    private void awaitReclaimed(int leaks, int stillOpen) throws InterruptedException {
        LeakGate.collectUntil(() -> Klog.leaks() >= leaks && manager.info().openHandles() == handles + stillOpen);
        assertEquals(leaks, Klog.leaks());
    }

    @Test
    void abandonedObjectsAreReleasedWithoutAnotherOpen() throws Exception {
        log.cursor(0).copies().iterator().next();
        manager.table("a", 0, null).cursor().next();
        manager.writeBatch().append(log, new RecordBatchBuilder().add(KEY, bytes("never written")));
        manager.events(EnumSet.allOf(EventType.class), 0).poll();
        new CancelToken().cancel();
        awaitReclaimed(6, 0);
        assertEquals(1, log.endOffset());
    }

    @Test
    void anAbandonedCursorLeavesTheManagersWaits() throws Exception {
        assertNull(log.cursor(Cursor.FROM_LATEST).next(Duration.ZERO));
        LeakGate.collectUntil(manager.waits.ofCursors::isEmpty);
        awaitReclaimed(1, 0);
    }

    @Test
    void aRecordOutlivesItsCursor() throws Exception {
        RecordView record = log.cursor(0).next();
        ByteBuffer value = record.value();
        awaitReclaimed(1, 0);
        assertEquals(ByteBuffer.wrap(bytes("first")), value);
        assertArrayEquals(KEY, record.keyBytes());
    }

    @Test
    void iteratorsKeepTheirCursorsAndOutliveATable() throws Exception {
        Iterator<RecordCopy> records = log.cursor(0).copies().iterator();
        Iterator<TableRecord> latest = manager.table("a", 0, null).cursor().iterator();
        awaitReclaimed(1, 2);
        assertArrayEquals(KEY, records.next().key());
        assertArrayEquals(KEY, latest.next().key());
        assertFalse(records.hasNext() || latest.hasNext());
        manager.close();
        Reachability.fence(List.of(records, latest));
    }

    @Test
    void aWriteBatchOutlivesItsTableAndLog() throws Exception {
        try (WriteBatch batch = manager.writeBatch()) {
            batch.expectKey(manager.table("a", 0, null), log, KEY, 0);
            batch.append(manager.logOrCreate("a", 0), new RecordBatchBuilder().add(KEY, bytes("second")));
            awaitReclaimed(2, 1);
            batch.write();
            assertEquals(1, assertThrows(KeyMismatchException.class, batch::write).offset());
        }
    }

    @Test
    void anAbandonedAppenderKeepsItsRecords() throws Exception {
        log.appender(null).add(new RecordBatchBuilder().add(KEY, bytes("queued")));
        LeakGate.collect();
        manager.close();
        manager = KlogManager.open(dir);
        log = manager.logOrCreate("a", 0);
        assertEquals(2, log.endOffset());
    }

    @Test
    void anAbandonedViewIsReleased() throws Exception {
        assumeTrue(Klog.backend().equals("ffm"));
        assertEquals(1, log.view(0, null).nextOffset());
        awaitReclaimed(1, 0);
        assertEquals(0, manager.info().pinnedBytes());
    }

    /** Runs in its own process, because nothing can close the view. */
    static final class BufferWithoutView {
        public static void main(String[] args) throws InterruptedException {
            try (KlogManager manager = KlogManager.open(Path.of(args[0])); KlogLog log = manager.logOrCreate("a", 0)) {
                log.append(KEY, new byte[1 << 19]);
                ByteBuffer expected = ByteBuffer.allocate(1 << 20);
                log.read(0, expected);
                ByteBuffer buffer = log.view(0, null).buffer();
                LeakGate.collectUntil(() -> Klog.leaks() == 1);
                // Once the cleaner has counted a later leak, it has finished with the view.
                log.cursor(0);
                LeakGate.collectUntil(() -> Klog.leaks() == 2);
                assertEquals(buffer.remaining(), manager.info().pinnedBytes());
                assertEquals(expected.flip(), buffer);
            }
        }
    }

    @Test
    void aViewStaysOpenOnceItsBufferWasTaken(@TempDir Path other) throws Exception {
        assumeTrue(Klog.backend().equals("ffm"));
        assertSucceeds(BufferWithoutView.class, other.toString());
    }

    /** Runs in its own process, where no other handle is open. */
    static final class CleanerLifetime {
        private static List<Thread> cleaners() {
            return Thread.getAllStackTraces().keySet().stream().filter(t -> t.getName().equals("klog-cleaner")).toList();
        }

        public static void main(String[] args) throws InterruptedException {
            try (CancelToken token = new CancelToken()) {
                assertEquals(List.of(true), cleaners().stream().map(Thread::isDaemon).toList());
            }
            LeakGate.collectUntil(() -> cleaners().isEmpty());
            try (CancelToken token = new CancelToken()) {
                cleaners().forEach(Thread::interrupt);
                LeakGate.collectUntil(() -> cleaners().isEmpty());
            }
            new CancelToken();
            LeakGate.collectUntil(() -> Klog.leaks() == 1 && cleaners().isEmpty());
        }
    }

    @Test
    void theCleanerEndsWithTheLastHandleAndStartsAgain() throws Exception {
        assertSucceeds(CleanerLifetime.class);
    }

    private static void assertSucceeds(Class<?> main, String... arguments) throws Exception {
        Here.Ended ended = Here.run(Here.mainCommand(List.of(), main, arguments));
        assertEquals(0, ended.status(), ended.output());
    }
}
