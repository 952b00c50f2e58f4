import static java.nio.charset.StandardCharsets.UTF_8;

import io.klog.KlogConfig;
import io.klog.KlogLog;
import io.klog.KlogLogOptions;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.KlogTable;
import io.klog.RecordBatchBuilder;
import io.klog.TableCursor;
import io.klog.TableRecord;
import io.klog.TopicPartition;
import io.klog.errors.KeyMismatchException;
import java.nio.file.Paths;

/**
 * Keeps the stock of each article in a compacted log, and changes it by conditional appends.
 * Usage: Stock DIR
 */
public final class Stock {
    private Stock() {
    }

    /** Any number of threads may call this. */
    private static void add(KlogTable table, KlogLog log, String article, long amount) {
        byte[] key = article.getBytes(UTF_8);
        while (true) {
            TableRecord old = table.get(key);
            long count = old == null ? 0 : Long.parseLong(new String(old.value(), UTF_8));
            RecordBatchBuilder batch = new RecordBatchBuilder().add(key, Long.toString(count + amount).getBytes(UTF_8));
            try {
                table.appendIf(log, key, old == null ? KlogTable.KEY_ABSENT : old.offset(), batch, null);
                return;
            } catch (KeyMismatchException changed) {
                // Another thread was first, so try again.
            }
        }
    }

    /** Takes a directory. */
    public static void main(String[] args) {
        if (args.length != 1) {
            System.err.println("Usage: Stock DIR");
            System.exit(2);
        }
        KlogManagerOptions options = new KlogManagerOptions(Paths.get(args[0])).createDirs(true);
        KlogLogOptions compacted = new KlogLogOptions().create(true).config(KlogConfig.topic().set("cleanup.policy", "compact"));
        try (KlogManager manager = KlogManager.open(options);
                KlogLog log = manager.log(new TopicPartition("stock", 0), compacted);
                KlogTable table = manager.table("stock", 0, null)) {
            add(table, log, "tea", 10);
            add(table, log, "rice", 4);
            add(table, log, "tea", -3);
            System.out.println(table.count() + " articles");
            try (TableCursor cursor = table.cursor()) {
                for (TableRecord record : cursor) {
                    System.out.println(new String(record.key(), UTF_8) + " " + new String(record.value(), UTF_8));
                }
            }
        }
    }
}
