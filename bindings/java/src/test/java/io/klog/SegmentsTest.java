package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

/** The list of a log's segments. */
class SegmentsTest {
    @TempDir
    Path dir;

    private static Path file(Path logs, long baseOffset) {
        return logs.resolve(String.format("t-0/%020d.log", baseOffset));
    }

    private static String describe(SegmentInfo segment) {
        return segment.baseOffset() + ".." + segment.endOffset() + " at " + segment.maxTimestamp() + (segment.isActive() ? " active" : "");
    }

    @Test
    void eachSegmentHasItsOffsetsSizeTimestampAndFile() throws IOException {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            assertEquals(List.of("0..0 at -1 active"), log.segments().stream().map(SegmentsTest::describe).toList());
            long first = log.append(new RecordBatchBuilder().add(3000, null, new byte[5]).add(1000, null, new byte[5])).bytesAppended();
            log.roll();
            long second = log.append(new RecordBatchBuilder().add(2000, null, new byte[500])).bytesAppended();
            log.deleteRecords(1);

            List<SegmentInfo> segments = log.segments();
            assertEquals(List.of("0..2 at 3000", "2..3 at 2000 active"), segments.stream().map(SegmentsTest::describe).toList());
            assertEquals(List.of(first, second), segments.stream().map(SegmentInfo::bytes).toList());
            assertEquals(List.of(file(dir, 0), file(dir, 2)), segments.stream().map(SegmentInfo::path).toList());
            assertEquals(first, Files.size(segments.get(0).path()));
            assertEquals(segments, log.segments());
            assertEquals(segments.hashCode(), log.segments().hashCode());
            log.append(null, new byte[1]);
            assertNotEquals(segments, log.segments());
        }
    }

    @Test
    void aPreallocatedFileIsLongerThanItsBatches() throws IOException {
        KlogConfig config = KlogConfig.topic().set("preallocate", true).set("segment.bytes", 1 << 20);
        try (KlogManager manager = KlogManager.open(dir);
                KlogLog log = manager.log(new TopicPartition("t", 0), new KlogLogOptions().create(true).config(config))) {
            log.append(null, new byte[1]);
            log.roll();
            long bytes = log.append(new RecordBatchBuilder().add(null, new byte[1])).bytesAppended();
            SegmentInfo active = log.segments().get(1);
            assertEquals(bytes, active.bytes());
            assertEquals(1 << 20, Files.size(active.path()));
        }
    }

    @Test
    void aListOutgrowsTheBuffer() {
        int count = 100;
        Path logs = dir.resolve("d".repeat(200));
        try (KlogManager manager = KlogManager.open(logs); KlogLog log = manager.logOrCreate("t", 0)) {
            for (int n = 0; n < count; n++) {
                log.append(n + 1, null, new byte[1]);
                log.roll();
            }
            // A pooled frame keeps the buffer of an earlier call. While this one is taken, the call gets a new frame.
            Frame pooled = Frame.take();
            List<SegmentInfo> segments = log.segments();
            pooled.give();

            assertEquals(count + 1, segments.size());
            for (int n = 0; n < count; n++) {
                assertEquals(n + ".." + (n + 1) + " at " + (n + 1), describe(segments.get(n)));
                assertEquals(file(logs, n), segments.get(n).path());
                assertFalse(segments.get(n).isActive());
            }
            assertTrue(segments.get(count).isActive());
        }
    }

    /** Other systems refuse names that are not UTF-8. */
    @Test
    @EnabledOnOs(OS.LINUX)
    void aPathKeepsItsBytes() {
        Path logs = Path.of(URI.create(dir.toUri() + "caf%E9%20%2541"));
        try (KlogManager manager = KlogManager.open(logs); KlogLog log = manager.logOrCreate("t", 0)) {
            Path path = log.segments().get(0).path();
            assertEquals(file(logs, 0), path);
            assertTrue(Files.isRegularFile(path));
        }
    }
}
