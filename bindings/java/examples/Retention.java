import static java.nio.charset.StandardCharsets.UTF_8;

import io.klog.KlogConfig;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogLogOptions;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.LogInfo;
import io.klog.RetainResult;
import io.klog.TopicPartition;
import java.nio.file.Paths;

/**
 * Deletes the segments of a log that are older than retention.ms, after a dry run. It changes only its own topic,
 * sample-readings.
 * Usage: Retention DIR
 */
public final class Retention {
    public static void main(String[] args) {
        if (args.length != 1 || args[0].startsWith("-")) {
            System.err.println("Usage: Retention DIR\nAppends 300 records to sample-readings-0 in DIR, then deletes its oldest segments.");
            System.exit(2);
        }
        // The config replaces the topic's stored overrides. It states no limit, so every record is kept for now.
        KlogConfig config = KlogConfig.topic().set("cleanup.policy", "delete");
        // Background work is declined, because it could delete the segments before the calls below do.
        KlogManagerOptions options = new KlogManagerOptions(Paths.get(args[0])).createDirs(true).background(false);
        try (KlogManager manager = KlogManager.open(options);
                KlogLog log = manager.log(new TopicPartition("sample-readings", 0), new KlogLogOptions().create(true).config(config))) {
            run(manager, log);
        } catch (KlogException e) {
            System.err.println("retention: " + e.getMessage());
            System.exit(1);
        }
    }

    private static void run(KlogManager manager, KlogLog log) {
        // Retention stops at the first unexpired segment, so discard the records of earlier runs.
        log.deleteRecords(log.endOffset());

        // Write three segments that are 4, 2 and 0 hours old. A log normally rolls by itself, as its limits require.
        for (int hours = 4; hours >= 0; hours -= 2) {
            long timestamp = System.currentTimeMillis() - hours * 3_600_000L;
            for (int n = 0; n < 100; n++) {
                log.append(timestamp, "sensor".getBytes(UTF_8), "21.5".getBytes(UTF_8));
            }
            log.roll();
        }
        describe(log, "before");

        // Keep records for an hour; retention.bytes would limit the size.
        log.alterConfig(KlogConfig.topic().set("retention.ms", 3_600_000));

        RetainResult result = manager.retain(log, /* dryRun= */ true);
        System.out.println("dry run: would delete " + result.segmentsDeleted() + " segments, " + result.bytesDeleted() + " bytes");
        describe(log, "after the dry run");

        // A segment expires when its newest record is older than retention.ms.
        result = log.retain();
        System.out.println("deleted " + result.segmentsDeleted() + " segments, " + result.bytesDeleted() + " bytes");
        describe(log, "after");
    }

    private static void describe(KlogLog log, String when) {
        LogInfo info = log.info();
        System.out.println("sample-readings-0 " + when + ": " + info.segments() + " segments, " + info.bytes() + " bytes, start offset "
                + info.logStartOffset() + ", end offset " + info.logEndOffset());
    }
}
