package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.InvalidConfigurationException;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A manager with the default options. */
class DefaultsTest {
    @TempDir
    Path dir;

    private static KlogLog orders(KlogManager manager, KlogConfig config) {
        return manager.log(new TopicPartition("orders", 0), new KlogLogOptions().create(true).config(config));
    }

    @Test
    void retentionBytesHoldsWithoutTicks() {
        int limit = 1 << 20;
        byte[] value = new byte[64 << 10];
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir).background(false));
                KlogLog log = orders(manager, KlogConfig.topic().set("retention.bytes", limit))) {
            for (int n = 0; n < 100; n++) {
                log.append(null, value);
                long bytes = log.info().bytes();
                assertTrue(bytes <= limit + limit / 4 + (1 << 20) + 2 * value.length, bytes + " bytes");
            }
        }
    }

    @Test
    void aCodecDeletesNothingAfterEightDays() {
        long now = 1_700_000_000_000L;
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir).manualClock(now));
                KlogLog log = orders(manager, KlogConfig.topic().set("compression.type", "lz4"))) {
            log.append(null, new byte[1]);
            manager.tick(now + Duration.ofDays(8).toMillis());
            log.retain();
            assertEquals(0, log.info().logStartOffset());
            assertEquals("-1", log.describeConfig().get("retention.ms").value());
        }
    }

    @Test
    void anAppendIsSyncedInTheBackground() throws InterruptedException {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = orders(manager, null)) {
            log.append(null, new byte[1]);
            for (int round = 0; round < 2000 && log.info().recoveryPoint() < 1; round++) {
                Thread.sleep(10);
            }
            assertEquals(1, log.info().recoveryPoint());
        }
    }

    private long highWatermarkAfter(KlogManagerOptions options, KlogLogOptions logOptions, Consumer<KlogLog> change) {
        try (KlogManager manager = KlogManager.open(options); KlogLog log = manager.log(new TopicPartition("replica", 0), logOptions)) {
            change.accept(log);
            return log.info().highWatermark();
        }
    }

    @Test
    void aReplicaKeepsItsHighWatermarkUntilItIsReleased() {
        KlogManagerOptions owner = new KlogManagerOptions(dir);
        KlogLogOptions plain = new KlogLogOptions();
        Consumer<KlogLog> append = log -> log.append(null, new byte[1]);
        assertEquals(1, highWatermarkAfter(owner, new KlogLogOptions().create(true).manualHighWatermark(true),
                append.andThen(append).andThen(log -> log.setHighWatermark(1))));
        assertEquals(1, highWatermarkAfter(owner, plain, append));
        assertEquals(1, highWatermarkAfter(new KlogManagerOptions(dir).readOnly(true), plain,
                log -> assertEquals(Status.READ_ONLY, assertThrows(KlogException.class, log::releaseHighWatermark).status())));
        assertEquals(3, highWatermarkAfter(owner, plain, KlogLog::releaseHighWatermark));
        assertEquals(4, highWatermarkAfter(owner, plain, append));
    }

    @Test
    void aMisspeltKeyIsRefused() {
        KlogConfig config = KlogConfig.topic();
        String message = assertThrows(InvalidConfigurationException.class, () -> config.load("cleanup.polcy=compact")).getMessage();
        assertTrue(message.contains("cleanup.policy"), message);
    }

    /** Crashes a manager without background work, and recovers it with the default. It has its own threads and standard error. */
    static final class Restart {
        private static boolean hasBackgroundThread() {
            for (File task : new File("/proc/self/task").listFiles()) {
                try {
                    if (Files.readString(task.toPath().resolve("comm")).equals("klog-background\n")) {
                        return true;
                    }
                } catch (IOException ended) {
                    continue;
                }
            }
            return false;
        }

        private static KlogManagerOptions options(String dir, String setting) {
            KlogManagerOptions options = new KlogManagerOptions(Path.of(dir));
            KlogConfig key = KlogConfig.broker().set("klog.defaults", "application");
            return setting.equals("key") ? options.config(key) : options.application(setting.equals("option"));
        }

        public static void main(String[] args) throws InterruptedException {
            try (KlogManager manager = KlogManager.open(options(args[0], args[1]).background(false)); KlogLog log = orders(manager, null)) {
                log.append(null, new byte[1]);
                System.out.println("declined: " + hasBackgroundThread());
                manager.abandon();
            }
            List<String> warnings = new CopyOnWriteArrayList<>();
            KlogManager manager = KlogManager.open(options(args[0], args[1]).logger((level, message, thrown) -> warnings.add(message)));
            // A thread names itself once it runs.
            for (int round = 0; round < 6000 && !hasBackgroundThread(); round++) {
                Thread.sleep(10);
            }
            System.out.println("default: " + hasBackgroundThread());
            manager.close();
            warnings.forEach(warning -> System.out.println(warning.split("[: ]")[0]));
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"none", "option", "key"})
    void threadsRunUnlessDeclinedAndOnlyTheLoggerGetsAWarning(String setting) throws IOException {
        Here.Ended ended = Here.java("-cp", Here.jar() + File.pathSeparator + System.getProperty("klog.test.classes"),
                Restart.class.getName(), dir.toString(), setting);
        assertEquals("declined: false\ndefault: true\nrecovered\n", ended.output());
    }
}
