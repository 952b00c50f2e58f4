package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The sample Archive.java deletes no record that its archive lacks. */
class ArchiveSampleTest {
    private static final TopicPartition AUDIT = new TopicPartition("sample-audit", 0);
    private static final Path EXAMPLES = Here.root().resolve("bindings/java/examples");

    @TempDir
    Path dir;

    /** Runs the sample on the relative paths "data" and "archive". */
    private Here.Ended runSample() throws IOException {
        List<String> command = new ArrayList<>(List.of("sh", "-c", "cd \"$1\" && shift && exec \"$@\"", "sh", dir.toString()));
        command.addAll(Here.javaCommand("-cp", Here.jar().toString(), EXAMPLES.resolve("Archive.java").toString(), "data", "archive"));
        return Here.run(command);
    }

    private static String fileName(long baseOffset) {
        return String.format("%020d.log", baseOffset);
    }

    /** Checks that the archive has only these segments, that they hold each record below the end, and that the log has deleted them. */
    private void assertArchived(long end, long... baseOffsets) throws IOException {
        List<Path> files;
        try (Stream<Path> entries = Files.list(dir.resolve("archive"))) {
            files = entries.sorted().toList();
        }
        assertEquals(LongStream.of(baseOffsets).mapToObj(base -> dir.resolve("archive").resolve(fileName(base))).toList(), files);
        try (KlogManager manager = KlogManager.open(dir.resolve("restored"));
                KlogLog log = manager.logOrCreate("t", 0); Cursor cursor = log.cursor(0)) {
            for (Path file : files) {
                AppendOptions follower = new AppendOptions().origin(Origin.REPLICATION).leaderEpoch(0);
                assertEquals(Files.size(file), log.appendRaw(ByteBuffer.wrap(Files.readAllBytes(file)), follower).bytesAppended());
            }
            List<Long> offsets = new ArrayList<>();
            cursor.forEach(record -> offsets.add(record.offset()));
            assertEquals(LongStream.range(0, end).boxed().toList(), offsets);
        }
        try (KlogManager manager = KlogManager.open(dir.resolve("data")); KlogLog log = manager.log(AUDIT)) {
            assertEquals(List.of(end), log.segments().stream().map(SegmentInfo::baseOffset).toList());
        }
    }

    @Test
    void itPrintsItsOutputAndArchivesTheClosedSegments() throws IOException {
        assertEquals(new Here.Ended(0, Files.readString(EXAMPLES.resolve("Archive.out"))), runSample());
        assertArchived(200, 0, 100);
    }

    @Test
    void aRunThatFailsDeletesOnlyWhatItHasArchived() throws IOException {
        Path obstacle = Files.createDirectories(dir.resolve("archive").resolve(fileName(100) + ".tmp"));
        assertEquals(1, runSample().status());
        try (KlogManager manager = KlogManager.open(dir.resolve("data")); KlogLog log = manager.log(AUDIT)) {
            assertEquals(100, log.info().logStartOffset());
        }
        Files.delete(obstacle);
        Here.Ended again = runSample();
        assertEquals(0, again.status(), again.output());
        assertArchived(500, 0, 100, 200, 400);
    }

    @Test
    void aRunAfterAKillReplacesPartialCopiesAndKeepsOldRecords() throws IOException {
        // These records are older than any default retention.
        KlogManager killed = KlogManager.open(dir.resolve("data"));
        KlogLog log = killed.logOrCreate(AUDIT.topic(), 0);
        for (int n = 0; n < 2; n++) {
            log.append(1000, null, new byte[1]);
            log.roll();
        }
        Path archive = Files.createDirectory(dir.resolve("archive"));
        Files.copy(log.segments().get(0).path(), archive.resolve(fileName(0)));
        Files.write(archive.resolve(fileName(1) + ".tmp"), new byte[10_000]);
        killed.abandon();

        Here.Ended ended = runSample();
        assertEquals(0, ended.status(), ended.output());
        assertTrue(ended.output().contains("deleted 4 segments"), ended.output());
        assertArchived(202, 0, 1, 2, 102);
    }
}
