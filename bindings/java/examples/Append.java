import static java.nio.charset.StandardCharsets.UTF_8;

import io.klog.AppendOptions;
import io.klog.AppendResult;
import io.klog.Compression;
import io.klog.Header;
import io.klog.KlogException;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.LogInfo;
import io.klog.RecordBatchBuilder;
import io.klog.errors.LogEndMismatchException;
import java.nio.file.Paths;
import java.util.Collections;
import java.util.List;

/**
 * Appends to the partition orders-0 in three ways: a single record, a compressed batch, and a conditional append.
 * Usage: Append DIR
 */
public final class Append {
    public static void main(String[] args) {
        if (args.length != 1 || args[0].startsWith("-")) {
            System.err.println("Usage: Append DIR\nAppends five records to the partition orders-0 in DIR.");
            System.exit(2);
        }
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(Paths.get(args[0])).createDirs(true));
                KlogLog log = manager.logOrCreate("orders", 0)) {
            run(log);
        } catch (KlogException e) {
            System.err.println("append: " + e.getMessage());
            System.exit(1);
        }
    }

    private static void run(KlogLog log) {
        // A null key means no key, and a null value is a tombstone.
        long offset = log.append("order-1".getBytes(UTF_8), "paid".getBytes(UTF_8));
        System.out.println("appended 1 record at offset " + offset);

        // A batch is atomic: either all of its records are appended, or none.
        List<Header> source = Collections.singletonList(new Header("source", "sample".getBytes(UTF_8)));
        RecordBatchBuilder batch = new RecordBatchBuilder();
        for (int n = 2; n <= 4; n++) {
            batch.add(RecordBatchBuilder.TIMESTAMP_NOW, ("order-" + n).getBytes(UTF_8), "new".getBytes(UTF_8), source);
        }
        AppendResult result = log.append(batch, new AppendOptions().compression(Compression.ZSTD));
        System.out.println("appended " + result.records() + " records at offsets " + result.firstOffset() + " to " + result.lastOffset());

        // A conditional append requires the log to end at the expected offset. The first attempt is stale on purpose.
        batch.clear().add("order-2".getBytes(UTF_8), "new".getBytes(UTF_8));
        try {
            result = log.append(batch, new AppendOptions().expectedLogEnd(offset));
        } catch (LogEndMismatchException e) {
            System.out.println("conditional append rejected: the end offset is " + e.offset() + ", not " + offset);
            result = log.append(batch, new AppendOptions().expectedLogEnd(e.offset()));
        }
        System.out.println("appended 1 record at offset " + result.firstOffset());

        // After the flush, the records survive power loss.
        log.flush();
        LogInfo info = log.info();
        System.out.println("flushed orders-0: " + info.bytes() + " bytes, end offset " + info.logEndOffset());
    }
}
