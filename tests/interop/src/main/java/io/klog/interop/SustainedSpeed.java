package io.klog.interop;

import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.util.KafkaScheduler;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Appends across rolls with a real scheduler, which flushes each old segment in the background as in a broker. */
final class SustainedSpeed {
    private SustainedSpeed() { }

    /** Returns the nanoseconds of each append, then those of the final flush. */
    static String run(Arguments arguments) throws Exception {
        Path dir = Files.createDirectories(arguments.path("DIR").resolve("t-0"));
        AppendSpeed.Data data = AppendSpeed.Data.of(arguments.path("RECORDS-FILE"));
        int batches = arguments.int32("BATCHES");
        LogConfig config = new LogConfig(Map.of("segment.bytes", arguments.text("SEGMENT-BYTES")));
        arguments.end();
        KafkaScheduler scheduler = new KafkaScheduler(2);
        scheduler.startup();
        UnifiedLog log = Logs.open(dir, config, 0, 0, true, Time.SYSTEM, scheduler);
        ByteBuffer buffer = ByteBuffer.allocate(1 << 16);
        long[] times = new long[batches + 1];
        for (int n = 0; n <= batches; n++) {
            long began = System.nanoTime();
            if (n < batches) {
                log.appendAsLeader(data.build(buffer, Compression.NONE, 0, AppendSpeed.RECORDS), 0);
            } else {
                log.flush(true);
            }
            times[n] = System.nanoTime() - began;
        }
        scheduler.shutdown();
        Logs.drop(log);
        return Arrays.stream(times).mapToObj(Long::toString).collect(Collectors.joining(" ", "", "\n"));
    }
}
