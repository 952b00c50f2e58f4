import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.Phaser;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.MemoryRecordsBuilder;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.storage.log.FetchIsolation;
import org.apache.kafka.server.util.KafkaScheduler;
import org.apache.kafka.storage.internals.log.CleanerConfig;
import org.apache.kafka.storage.internals.log.LogCleaner;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.LogDirFailureChannel;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.ProducerStateManagerConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.apache.kafka.storage.log.metrics.BrokerTopicStats;

/** Runs the commands of engine.c on Kafka's LogManager, with a broker's defaults. */
public final class KafkaEngine {
    /** No periodic task runs during a benchmark. */
    private static final int DAY_MS = 86_400_000;
    private static final int FETCH_BYTES = 1 << 20;
    private static final int SCHEDULER_THREADS = 2;
    private static final KafkaScheduler SCHEDULER = new KafkaScheduler(SCHEDULER_THREADS);
    private static final List<UnifiedLog> LOGS = new ArrayList<>();
    private static LogManager manager;

    static {
        SCHEDULER.startup();
    }

    public static void main(String[] args) throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split("\t");
            System.out.println(run(words[0], Arrays.asList(words).subList(1, words.length)));
        }
        System.exit(0);
    }

    /** A setting has a broker's key, as in log.segment.bytes=1024. Without its prefix, that must be the topic's key. */
    static LogManager open(String dir, List<String> settings) throws Exception {
        Map<String, String> config = new HashMap<>();
        for (String setting : settings) {
            String[] keyAndValue = setting.substring("log.".length()).split("=");
            config.put(keyAndValue[0], keyAndValue[1]);
        }
        LogManager opened = new LogManager(List.of(new File(dir)), List.of(), topic -> new Properties(), new LogConfig(config),
            new CleanerConfig(false), 2, DAY_MS, DAY_MS, DAY_MS, DAY_MS, 900_000, new ProducerStateManagerConfig(DAY_MS, false),
            600_000, SCHEDULER, new BrokerTopicStats(), new LogDirFailureChannel(1), Time.SYSTEM, false, DAY_MS, LogCleaner::new);
        opened.loadLogs(opened.initialDefaultConfig(), Map.of(), log -> false);
        return opened;
    }

    private static long run(String command, List<String> words) throws Exception {
        if (command.equals("open")) {
            manager = open(words.get(0), words.subList(1, words.size()));
            return 0;
        }
        long[] numbers = words.stream().mapToLong(Long::parseLong).toArray();
        switch (command) {
            case "ready" -> SCHEDULER.scheduleOnce("ready", () -> { }).get();
            case "logs" -> openLogs(numbers[0]);
            case "append" -> append(numbers[0], numbers[1], numbers[2]);
            case "fetch" -> fetch(numbers[0]);
            case "close" -> manager.shutdown();
            case "time" -> {
                return LOGS.get(0).fetchOffsetByTimestamp(numbers[0], Optional.empty()).timestampAndOffsetOpt().get().offset;
            }
            case "retain" -> {
                int deleted = LOGS.get(0).deleteOldSegments();
                awaitScheduledTasks();
                return deleted;
            }
            case "heap" -> {
                System.gc();
                return Runtime.getRuntime().totalMemory() - Runtime.getRuntime().freeMemory();
            }
            default -> throw new IllegalArgumentException("unknown command: " + command);
        }
        return 0;
    }

    private static void openLogs(long count) throws IOException {
        LOGS.clear();
        for (int partition = 0; partition < count; partition++) {
            UnifiedLog log = manager.getOrCreateLog(new TopicPartition("t", partition), Optional.empty());
            log.updateHighWatermark(log.logEndOffset());
            LOGS.add(log);
        }
    }

    private static void append(long batches, long records, long firstMs) throws IOException {
        ByteBuffer buffer = ByteBuffer.allocate(1 << 20);
        for (int n = 0; n < batches; n++) {
            MemoryRecordsBuilder batch = MemoryRecords.builder(buffer.clear(), Compression.NONE, TimestampType.CREATE_TIME, 0);
            for (int i = 0; i < records; i++) {
                batch.append(firstMs + n / LOGS.size(), new byte[14], new byte[100]);
            }
            LOGS.get(n % LOGS.size()).appendAsLeader(batch.build(), 0);
        }
    }

    private static void fetch(long count) throws IOException {
        UnifiedLog log = LOGS.get(0);
        long half = log.logEndOffset() / 2;
        for (long n = 1; n <= count; n++) {
            if (log.read(n * Calls.SCATTER % half, FETCH_BYTES, FetchIsolation.LOG_END, true).records.sizeInBytes() != FETCH_BYTES) {
                throw new IllegalStateException("the fetch is short");
            }
        }
    }

    /** Waits until both threads of the scheduler have run the tasks that are due, which remove the files of deleted segments. */
    private static void awaitScheduledTasks() {
        Phaser arrivals = new Phaser(SCHEDULER_THREADS + 1);
        for (int i = 0; i < SCHEDULER_THREADS; i++) {
            SCHEDULER.scheduleOnce("arrive", arrivals::arriveAndAwaitAdvance);
        }
        arrivals.arriveAndAwaitAdvance();
    }
}
