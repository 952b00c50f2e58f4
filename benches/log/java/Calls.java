import io.klog.Cursor;
import io.klog.KlogConfig;
import io.klog.KlogManager;
import io.klog.KlogManagerOptions;
import io.klog.ReadOptions;
import java.lang.management.ManagementFactory;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.storage.internals.log.LogManager;

/**
 * Runs the idiomatic calls of klog, interleaved with those of its peers and floors. Prints "ROW|KLOG|OTHER" for each round. A cost is
 * the CPU time of the Java threads in nanoseconds per record, unless the row names another.
 *
 * <p>Usage: Calls DIR RECORDS
 */
public final class Calls {
    /** Multiples of this number are spread evenly over any range. */
    static final long SCATTER = 2654435761L;
    /** Keeps the compiler from removing a read. */
    static long sink;

    private static final int WARM_UP_ROUNDS = 2;
    private static final int WARM_UP_RECORDS = 100_000;
    private static final int ROUNDS = 7;
    private static final com.sun.management.ThreadMXBean THREADS = (com.sun.management.ThreadMXBean) ManagementFactory.getThreadMXBean();

    private static Path dir;
    private static KlogManager klogManager;
    private static LogManager kafkaManager;
    private static int serial;
    private static boolean isWarm;

    private interface Work {
        void run() throws Exception;
    }

    private interface Task {
        void on(Side side) throws Exception;
    }

    private record Sides(KlogSide klog, KafkaSide kafka, RocksSide rocks) {
        /** Returns klog's cost. */
        double compare(String row, long count, Task task) throws Exception {
            double cost = cpuTime(count, () -> task.on(klog));
            printRow(row + " / Kafka", cost, cpuTime(count, () -> task.on(kafka)));
            printRow(row + " / RocksDB", cost, cpuTime(count, () -> task.on(rocks)));
            return cost;
        }
    }

    public static void main(String[] args) throws Exception {
        dir = Path.of(args[0]);
        int records = Integer.parseInt(args[1]);
        KlogConfig likeKafka = KlogConfig.broker().set("klog.defaults", "kafka");
        klogManager = KlogManager.open(new KlogManagerOptions(dir.resolve("klog")).createDirs(true).background(false).config(likeKafka));
        kafkaManager = KafkaEngine.open(dir.resolve("kafka").toString(), List.of());
        for (int round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
            isWarm = round >= WARM_UP_ROUNDS;
            int size = isWarm ? records : Math.min(records, WARM_UP_RECORDS);
            compareCalls(size, 1, 100, 10_000);
            compareCalls(size, 100, 100, 10_000);
            compareCalls(size, 100, 600, 10_000);
            compareCalls(20, 1, 1_000_000, 40);
            printRow("next(wait), median delay / a semaphore and a cursor", medianDelay(false), medianDelay(true));
        }
        // A clean shutdown would sync logs that are about to be deleted.
        System.exit(0);
    }

    private static double cpuTime(long count, Work work) throws Exception {
        long[] threads = THREADS.getAllThreadIds();
        long began = Arrays.stream(THREADS.getThreadCpuTime(threads)).sum();
        work.run();
        return (double) (Arrays.stream(THREADS.getThreadCpuTime(threads)).sum() - began) / count;
    }

    private static void printRow(String row, double klogCost, double otherCost) {
        if (isWarm) {
            System.out.printf(Locale.ROOT, "Java %s|%.1f|%.1f%n", row, klogCost, otherCost);
        }
    }

    /** Writes logs of this many records, and reads them. */
    private static void compareCalls(int records, int perBatch, int valueBytes, int gets) throws Exception {
        String kind = valueBytes + " B in batches of " + perBatch;
        byte[] value = new byte[valueBytes];
        serial++;
        try (KlogSide klog = new KlogSide(klogManager, serial);
             KafkaSide kafka = new KafkaSide(kafkaManager, serial);
             RocksSide rocks = new RocksSide(dir.resolve("rocks" + serial))) {
            Sides sides = new Sides(klog, kafka, rocks);
            sides.compare("append, " + kind, records, side -> {
                for (int n = 0; n < records; n += perBatch) {
                    side.append(value, perBatch);
                }
                side.finishAppends();
            });
            double scan = sides.compare("scan, " + kind, records, side -> {
                if (side.scan() != records) {
                    throw new IllegalStateException("records are missing");
                }
            });
            printRow("scan, " + kind + " / decoding in Java", scan, cpuTime(records, () -> BareScan.scan(klog.log, records)));
            double randomGets = sides.compare("random get, " + kind, gets, side -> {
                for (long n = 0; n < gets; n++) {
                    sink += side.get(n * SCATTER % records).length;
                }
            });
            sides.compare("next get, " + kind, gets, side -> {
                for (long n = 0; n < gets; n++) {
                    sink += side.get(n % records).length;
                }
            });
            try (Cursor cursor = klog.log.cursor(0, new ReadOptions().maxRecords(1))) {
                printRow("random get, " + kind + " / a kept cursor", randomGets, cpuTime(gets, () -> {
                    for (long n = 0; n < gets; n++) {
                        cursor.seek(n * SCATTER % records);
                        sink += cursor.next().copy().value().length;
                    }
                }));
            }
        }
    }

    /**
     * Returns the nanoseconds from the start of an append until a waiting reader has its record. The reader waits in
     * Cursor.next(Duration). The floor waits for a semaphore that the writer releases, and then reads its cursor.
     */
    private static long medianDelay(boolean isFloor) throws InterruptedException {
        int records = 1000;
        long[] sentAt = new long[records];
        long[] delays = new long[records];
        Semaphore appended = new Semaphore(0);
        try (KlogSide klog = new KlogSide(klogManager, ++serial); Cursor cursor = klog.log.cursor(0)) {
            Thread writer = new Thread(() -> {
                for (int n = 0; n < records; n++) {
                    LockSupport.parkNanos(500_000);
                    sentAt[n] = System.nanoTime();
                    klog.append(Side.KEY, 1);
                    if (isFloor) {
                        appended.release();
                    }
                }
            });
            writer.start();
            for (int n = 0; n < records; n++) {
                if (isFloor) {
                    appended.acquire();
                }
                sink += (isFloor ? cursor.next() : cursor.next(Duration.ofMinutes(1))).offset();
                delays[n] = System.nanoTime() - sentAt[n];
            }
            writer.join();
        }
        Arrays.sort(delays);
        return delays[records / 2];
    }
}
