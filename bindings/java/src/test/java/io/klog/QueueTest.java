package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.CorruptRecordException;
import io.klog.errors.OffsetOutOfRangeException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Consumer groups, single and copied records, following, backup and verification. */
class QueueTest {
    @TempDir
    Path dir;
    private KlogManager manager;
    private KlogLog log;

    @BeforeEach
    void open() {
        manager = KlogManager.open(dir);
        log = manager.logOrCreate("q", 0);
        List.of("a", "b", "c").forEach(value -> log.append(new byte[1], value.getBytes()));
    }

    @AfterEach
    void close() {
        manager.close();
    }

    @Test
    void aGroupResumes() {
        KlogGroup group = log.group("a\tb");
        group.commit(2, Durability.FSYNC);
        assertEquals(2, group.committed().getAsLong());
        assertEquals("[GroupOffset(a\tb, q-0, offset=2, logEndOffset=3)]", manager.groupOffsets().toString());
        try (Cursor cursor = group.resume(OffsetReset.ERROR, null)) {
            assertEquals(2, cursor.position());
            cursor.seek(Cursor.FROM_LATEST);
            assertEquals(3, cursor.position());
        }
        group.delete();
        assertTrue(group.committed().isEmpty());
        assertThrows(OffsetOutOfRangeException.class, () -> group.resume(OffsetReset.ERROR, null));
        assertEquals(107, Klog.partitionForKey("abc".getBytes(), 1000));
    }

    @Test
    void lossAndLagAreNumbers() {
        KlogGroup group = log.group("a\tb");
        group.commit(1, Durability.FSYNC);
        Metric lag = named(manager.metricSamples(), "Lag");
        assertEquals(2, lag.value());
        assertEquals(Map.of("group", "a\tb", "topic", "q", "partition", "0"), lag.labels());
        assertEquals(new TopicPartition("q", 0), named(log.metrics(), "LogEndOffset").topicPartition().orElseThrow());
        assertEquals(Map.of("topic", "q"), named(log.metrics(), "MessagesInPerSec").labels());
        assertTrue(named(manager.metrics(), "LogEndOffset").topicPartition().isEmpty());
        log.deleteRecords(3);
        try (Cursor cursor = group.resume(OffsetReset.EARLIEST, null)) {
            assertEquals(2, cursor.skipped());
        }
    }

    private static Metric named(List<Metric> metrics, String name) {
        return metrics.stream().filter(metric -> metric.name().endsWith("name=" + name)).findFirst().orElseThrow();
    }

    @Test
    void copiesOutliveTheirCursor() {
        log.deleteRecords(1);
        List<RecordCopy> kept = new ArrayList<>();
        try (Cursor cursor = log.cursor(Cursor.FROM_EARLIEST)) {
            cursor.copies().forEach(kept::add);
        }
        kept.add(log.get(1, Isolation.LOG_END).orElseThrow());
        kept.add(log.get(Cursor.FROM_LAST, Isolation.LOG_END).orElseThrow());
        assertEquals(List.of("b", "c", "b", "c"), kept.stream().map(record -> new String(record.value())).toList());
        log.alterConfig(KlogConfig.topic().set("cleanup.policy", "compact"));
        log.roll();
        log.clean();
        assertTrue(log.get(1, Isolation.LOG_END).isEmpty());
        assertEquals(-1, assertThrows(OffsetOutOfRangeException.class, () -> log.read(0, ByteBuffer.allocate(99))).resumeOffset());
    }

    @Test
    void aReadOnlyLogIsFollowedWithoutRefresh() throws Exception {
        Handle.forgetLeaks();
        try (KlogManager reader = KlogManager.open(new KlogManagerOptions(dir).readOnly(true));
                Cursor cursor = reader.log(log.topicPartition()).cursor(Cursor.FROM_LATEST)) {
            // The cursor keeps its log handle from being reclaimed.
            LeakGate.collect();
            assertEquals(0, Klog.leaks());
            for (int n = 0; n < 6; n++) {
                assertEquals(log.append(new byte[1], null), cursor.next(Duration.ofMinutes(2)).offset());
            }
        }
    }

    @Test
    void backupOverwritesAndPrunesOnRequest(@TempDir Path target) throws Exception {
        try (KlogJob job = KlogJob.backup(dir, target)) {
            assertTrue(job.await(null));
        }
        Path deleted = Files.createDirectory(target.resolve("deleted-0"));
        // The target has deleted records that the source still has.
        Files.writeString(target.resolve("log-start-offset-checkpoint"), "0\n1\nq 0 2\n");
        try (KlogJob job = KlogJob.backup(dir, target)) {
            assertThrows(RuntimeException.class, () -> job.await(null));
        }
        try (KlogJob job = KlogJob.backup(dir, target, new BackupOptions().overwrite(true))) {
            assertTrue(job.await(null) && Files.exists(deleted));
        }
        try (KlogJob job = KlogJob.backup(dir, target, new BackupOptions().prune(true))) {
            assertTrue(job.await(null) && !Files.exists(deleted));
        }
    }

    @Test
    void backupVerifyAndResumingAfterCorruption(@TempDir Path target) throws Exception {
        try (KlogJob job = KlogJob.backup(dir, target)) {
            assertTrue(job.await(null));
            assertEquals(List.of(210L, 210L), List.of(job.bytesTotal(), job.bytesWritten()));
        }
        Path segment = dir.resolve("q-0/00000000000000000000.log");
        byte[] bytes = Files.readAllBytes(segment);
        // The length of the second batch.
        bytes[70 + 8] ^= 0x40;
        Files.write(segment, bytes);
        try (KlogJob corrupt = KlogJob.verify(dir); KlogJob intact = KlogJob.verify(target)) {
            assertThrows(CorruptRecordException.class, () -> corrupt.await(null));
            assertTrue(corrupt.report().stream().anyMatch(line -> line.kind().equals("failed")));
            assertTrue(intact.await(null) && intact.bytesRead() >= 210);
        }
        assertEquals(2, assertThrows(CorruptRecordException.class, () -> log.read(1, ByteBuffer.allocate(999))).resumeOffset());
    }
}
