import static java.nio.charset.StandardCharsets.UTF_8;

import io.klog.CleanOptions;
import io.klog.CleanResult;
import io.klog.Cursor;
import io.klog.KlogConfig;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogLogOptions;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.RecordView;
import io.klog.TopicPartition;
import java.nio.file.Paths;
import java.util.HashMap;
import java.util.Map;

/**
 * Compacts a log of price updates to the latest record of each key, after a dry run. It changes only its own topic,
 * sample-prices.
 * Usage: Compaction DIR
 */
public final class Compaction {
    public static void main(String[] args) {
        if (args.length != 1 || args[0].startsWith("-")) {
            System.err.println("Usage: Compaction DIR\nAppends 5001 records to sample-prices-0 in DIR, then compacts it.");
            System.exit(2);
        }
        KlogConfig config = KlogConfig.topic().set("cleanup.policy", "compact");
        // Background work is declined, because it could compact the log before the calls below do.
        KlogManagerOptions options = new KlogManagerOptions(Paths.get(args[0])).createDirs(true).background(false);
        try (KlogManager manager = KlogManager.open(options);
                KlogLog log = manager.log(new TopicPartition("sample-prices", 0), new KlogLogOptions().create(true).config(config))) {
            run(log);
        } catch (KlogException e) {
            System.err.println("compaction: " + e.getMessage());
            System.exit(1);
        }
    }

    private static void run(KlogLog log) {
        for (int n = 0; n < 5000; n++) {
            log.append(("article-" + n % 50).getBytes(UTF_8), Integer.toString(100 + n / 50).getBytes(UTF_8));
        }
        // A null value is a tombstone. It deletes its key, and is itself removed after delete.retention.ms.
        log.append("article-7".getBytes(UTF_8), null);
        describe(log, "before");

        // The active segment is never compacted, so roll it first.
        CleanResult result = log.clean(new CleanOptions().roll(true).dryRun(true));
        System.out.println("dry run: would remove " + (result.recordsRead() - result.recordsKept()) + " records");

        // During a long pass, another thread can call log.cleanProgress(), or stop the pass with a CancelToken.
        result = log.clean(new CleanOptions().roll(true));
        System.out.println("read " + result.recordsRead() + " records: " + result.recordsKept() + " kept, "
                + result.droppedSuperseded() + " superseded");
        describe(log, "after");
    }

    /** Reads the log as a table of prices, which compaction must not change. */
    private static void describe(KlogLog log, String when) {
        long records = 0;
        Map<String, String> prices = new HashMap<>();
        try (Cursor cursor = log.cursor(Cursor.FROM_EARLIEST)) {
            for (RecordView record : cursor) {
                records++;
                String key = record.hasKey() ? new String(record.keyBytes(), UTF_8) : "";
                if (record.hasValue()) {
                    prices.put(key, new String(record.valueBytes(), UTF_8));
                } else {
                    prices.remove(key);
                }
            }
        }
        System.out.println("sample-prices-0 " + when + ": " + records + " records, " + log.info().bytes() + " bytes, "
                + prices.size() + " articles, article-8 costs " + prices.get("article-8"));
    }
}
