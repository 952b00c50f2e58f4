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
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A manager with klog.defaults=application. */
class ApplicationTest {
    @TempDir
    Path dir;

    private static KlogLog orders(KlogManager manager, KlogConfig config) {
        return manager.log(new TopicPartition("orders", 0), new KlogLogOptions().create(true).config(config));
    }

    @Test
    void retentionBytesHoldsWithoutTicks() {
        int limit = 1 << 20;
        byte[] value = new byte[64 << 10];
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir).application(true).background(false));
                KlogLog log = orders(manager, KlogConfig.topic().set("retention.bytes", limit))) {
            for (int n = 0; n < 100; n++) {
                log.append(null, value);
                long bytes = log.info().bytes();
                assertTrue(bytes <= limit + limit / 4 + (1 << 20) + 2 * value.length, bytes + " bytes");
            }
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aCodecDeletesRecordsOnlyWithKafkasDefaults(boolean application) {
        long now = 1_700_000_000_000L;
        KlogManagerOptions options = new KlogManagerOptions(dir).application(application).manualClock(now).logWarnings(false);
        try (KlogManager manager = KlogManager.open(options);
                KlogLog log = orders(manager, KlogConfig.topic().set("compression.type", "lz4"))) {
            log.append(null, new byte[1]);
            manager.tick(now + Duration.ofDays(8).toMillis());
            log.retain();
            assertEquals(application ? 0 : 1, log.info().logStartOffset());
            assertEquals(application ? "application" : "", log.describeConfig().get("retention.ms").suspended());
        }
    }

    @Test
    void aMisspeltKeyIsRefused() {
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir).application(true))) {
            KlogConfig misspelt = KlogConfig.topic().load("cleanup.polcy=compact");
            String message = assertThrows(InvalidConfigurationException.class, () -> orders(manager, misspelt)).getMessage();
            assertTrue(message.contains("cleanup.policy"), message);
        }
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
            return setting.equals("key") ? options.config(key) : options.application(true);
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
    @ValueSource(strings = {"option", "key"})
    void threadsRunUnlessDeclinedAndOnlyTheLoggerGetsAWarning(String setting) throws IOException {
        Here.Ended ended = Here.java("-cp", Here.jar() + File.pathSeparator + System.getProperty("klog.test.classes"),
                Restart.class.getName(), dir.toString(), setting);
        assertEquals("declined: false\ndefault: true\nrecovered\n", ended.output());
    }
}
