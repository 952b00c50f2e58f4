import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.StandardCopyOption.ATOMIC_MOVE;
import static java.nio.file.StandardOpenOption.CREATE;
import static java.nio.file.StandardOpenOption.TRUNCATE_EXISTING;
import static java.nio.file.StandardOpenOption.WRITE;

import io.klog.KlogConfig;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogLogOptions;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.RetainResult;
import io.klog.SegmentInfo;
import io.klog.TopicPartition;
import java.io.EOFException;
import java.io.IOException;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;

/**
 * Copies the closed segments of a log to an archive directory, and then deletes them. It is safe to run again after a kill.
 * It changes only its own topic, sample-audit.
 * Usage: Archive DIR ARCHIVE
 */
public final class Archive {
    public static void main(String[] args) {
        if (args.length != 2 || args[0].startsWith("-")) {
            System.err.println("Usage: Archive DIR ARCHIVE\nAppends 300 records to sample-audit-0 in DIR, then moves its closed segments"
                    + " to ARCHIVE.");
            System.exit(2);
        }
        // Without limits or compaction, retention deletes only the segments below the log start offset.
        KlogConfig config = KlogConfig.topic().set("cleanup.policy", "delete");
        // Background work is turned off, because it could delete an archived segment before the call below counts it.
        KlogManagerOptions options = new KlogManagerOptions(Paths.get(args[0])).createDirs(true).background(false);
        try (KlogManager manager = KlogManager.open(options);
                KlogLog log = manager.log(new TopicPartition("sample-audit", 0), new KlogLogOptions().create(true).config(config))) {
            append(log);
            archive(log, Paths.get(args[1]));
        } catch (KlogException | IOException e) {
            System.err.println("archive: " + e);
            System.exit(1);
        }
    }

    /** Closes two segments. A log normally rolls by itself, as its limits require. */
    private static void append(KlogLog log) {
        for (int n = 1; n <= 300; n++) {
            log.append("user".getBytes(UTF_8), "login".getBytes(UTF_8));
            if (n == 100 || n == 200) {
                log.roll();
            }
        }
    }

    private static void archive(KlogLog log, Path archive) throws IOException {
        if (!Files.isDirectory(archive)) {
            Files.createDirectory(archive);
        }
        // The archive's own directory entry must be durable too.
        sync(archive.resolve(".."));

        // Without a flush, a power loss could remove archived records from the log, which would then reuse their offsets.
        log.flush();
        for (SegmentInfo segment : log.segments()) {
            if (!segment.isActive()) {
                // After a kill, this replaces a complete or partial copy with the same bytes.
                copy(segment, archive);
                log.deleteRecords(segment.endOffset());
                System.out.println("archived " + segment.path().getFileName() + ": offsets " + segment.baseOffset() + " to "
                        + (segment.endOffset() - 1) + ", " + segment.bytes() + " bytes");
            }
        }
        RetainResult result = log.retain();
        System.out.println("deleted " + result.segmentsDeleted() + " segments, start offset " + result.logStartOffset());
    }

    /** The copy gets its name only when it is complete and durable. */
    private static void copy(SegmentInfo segment, Path archive) throws IOException {
        Path target = archive.resolve(segment.path().getFileName());
        Path temporary = archive.resolve(target.getFileName() + ".tmp");
        try (FileChannel from = FileChannel.open(segment.path());
                FileChannel to = FileChannel.open(temporary, CREATE, TRUNCATE_EXISTING, WRITE)) {
            // A preallocated file is longer than its batches.
            for (long copied = 0; copied < segment.bytes();) {
                long count = from.transferTo(copied, segment.bytes() - copied, to);
                if (count == 0) {
                    throw new EOFException(segment.path() + " has " + copied + " bytes, expected " + segment.bytes());
                }
                copied += count;
            }
            to.force(true);
        }
        Files.move(temporary, target, ATOMIC_MOVE);
        sync(archive);
    }

    private static void sync(Path directory) throws IOException {
        try (FileChannel channel = FileChannel.open(directory)) {
            channel.force(true);
        }
    }
}
