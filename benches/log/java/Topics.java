import com.sun.management.OperatingSystemMXBean;
import io.klog.Cursor;
import io.klog.KlogLog;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.RecordView;
import io.klog.TopicCursor;
import io.klog.TopicCursorOptions;
import io.klog.TopicPartition;
import io.klog.TopicRecords;
import java.lang.management.ManagementFactory;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Locale;
import java.util.concurrent.Callable;

/**
 * Reads the topic that ../topics.c has written, and prints the same rows.
 *
 * <p>Usage: Topics DIR PARTITIONS
 */
public final class Topics {
    private static final int WARM_UP_ROUNDS = 2;
    private static final int ROUNDS = 7;
    private static final Duration IDLE = Duration.ofSeconds(5);
    private static final OperatingSystemMXBean SYSTEM = (OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();

    public static void main(String[] args) throws Exception {
        int partitions = Integer.parseInt(args[1]);
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(Path.of(args[0])).readOnly(true))) {
            long records = readInTurn(manager, partitions);
            for (int round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
                double inTurn = cost(records, () -> readInTurn(manager, partitions));
                double fair = cost(records, () -> readTopic(manager, false));
                double merged = cost(records, () -> readTopic(manager, true));
                if (round >= 0) {
                    System.out.printf(Locale.ROOT, "Java topic of %d partitions / in turn|%.1f|%.1f%n", partitions, fair, inTurn);
                    System.out.printf(Locale.ROOT, "Java merge of %d partitions / in turn|%.1f|%.1f%n", partitions, merged, inTurn);
                }
            }
            try (TopicCursor cursor = manager.topicCursor("t", new TopicCursorOptions().follow(true).fromLatest())) {
                cursor.poll(IDLE);
                for (int round = 0; round < 3; round++) {
                    long began = SYSTEM.getProcessCpuTime();
                    cursor.poll(IDLE);
                    // The process's time has a resolution of 10 ms.
                    double percent = 100 * Math.max(SYSTEM.getProcessCpuTime() - began, 1e7) / IDLE.toNanos();
                    System.out.printf(Locale.ROOT, "Java following %d idle partitions, %% of a core / 1%%|%.3f|1%n", partitions, percent);
                }
            }
        }
    }

    private static double cost(long records, Callable<Long> read) throws Exception {
        long began = ManagementFactory.getThreadMXBean().getCurrentThreadCpuTime();
        if (read.call() != records) {
            throw new IllegalStateException("records are missing");
        }
        return (double) (ManagementFactory.getThreadMXBean().getCurrentThreadCpuTime() - began) / records;
    }

    private static long readInTurn(KlogManager manager, int partitions) {
        long seen = 0;
        for (int partition = 0; partition < partitions; partition++) {
            try (KlogLog log = manager.log(new TopicPartition("t", partition)); Cursor cursor = log.cursor(Cursor.FROM_EARLIEST)) {
                for (RecordView record : cursor) {
                    seen++;
                    Calls.sink += record.value().get();
                }
            }
        }
        return seen;
    }

    private static long readTopic(KlogManager manager, boolean merge) throws InterruptedException {
        long seen = 0;
        try (TopicCursor cursor = manager.topicCursor("t", new TopicCursorOptions().merge(merge))) {
            for (TopicRecords records = cursor.poll(null); !records.isEmpty(); records = cursor.poll(null)) {
                for (RecordView record : records) {
                    seen++;
                    Calls.sink += record.value().get();
                }
            }
        }
        return seen;
    }
}
