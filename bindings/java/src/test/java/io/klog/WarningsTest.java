package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.nio.file.Path;
import java.time.Duration;
import java.util.EnumSet;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** A manager's warnings go to the logger io.klog. */
class WarningsTest {
    private static final String UNKNOWN_KEY = "no.such.key";

    @TempDir
    Path dir;

    private final Logger logger = Logger.getLogger("io.klog");
    private final BlockingQueue<String> messages = new LinkedBlockingQueue<>();
    private volatile Runnable inHandler = () -> { };
    private final Handler handler = new Handler() {
        @Override
        public void publish(LogRecord record) {
            inHandler.run();
            messages.add(record.getLevel() + " " + record.getMessage());
        }

        @Override
        public void flush() {
        }

        @Override
        public void close() {
        }
    };

    @BeforeEach
    void capture() {
        logger.setUseParentHandlers(false);
        logger.addHandler(handler);
    }

    @AfterEach
    void restore() {
        logger.removeHandler(handler);
        logger.setUseParentHandlers(true);
    }

    private long count(String prefix, String text) {
        return messages.stream().filter(message -> message.startsWith(prefix) && message.contains(text)).count();
    }

    private static KlogManagerOptions withUnknownKey(Path dir) {
        return new KlogManagerOptions(dir).createDirs(true).config(KlogConfig.broker().load(UNKNOWN_KEY + "=1"));
    }

    private static KlogLog appended(KlogManager manager, KlogConfig config) {
        KlogLog log = manager.log(new TopicPartition("t", 0), new KlogLogOptions().create(true).config(config));
        log.append(new byte[1], new byte[1]);
        return log;
    }

    private static void appendWithAgeLimit(KlogManager manager, long timestamp) {
        KlogLogOptions options = new KlogLogOptions().create(true).config(KlogConfig.topic().set("retention.ms", 60_000));
        try (KlogLog log = manager.log(new TopicPartition("t", 0), options)) {
            log.append(timestamp, null, new byte[1]);
        }
    }

    @Test
    void aConsumerLogsThatItsOffsetWasLowered() {
        try (KlogManager owner = KlogManager.open(dir); KlogLog owned = owner.logOrCreate("t", 0)) {
            owned.append(null, new byte[1]);
            try (KlogManager consumer = KlogManager.open(new KlogManagerOptions(dir).consumer(true));
                    KlogLog log = consumer.log(owned.topicPartition())) {
                log.group("mail").commit(1, Durability.PAGE_CACHE);
                owned.truncateTo(0);
                owned.append(null, new byte[1]);
                assertEquals(0, log.group("mail").committed().getAsLong());
            }
            assertEquals(1, count("WARNING repaired", "lowered from 1 to 0"));
        }
    }

    @Test
    void warningsAreLoggedWhenCloseReturns() {
        for (int round = 1; round <= 20; round++) {
            try (KlogManager manager = KlogManager.open(withUnknownKey(dir.resolve("d" + round)).background(false))) {
                appendWithAgeLimit(manager, System.currentTimeMillis() + TimeUnit.MINUTES.toMillis(30));
            }
            assertEquals(round, count("WARNING config: ", UNKNOWN_KEY), messages.toString());
            // The close itself raises this warning.
            assertEquals(round, count("WARNING config: ", "future timestamp"), messages.toString());
            assertEquals(2 * round, messages.size(), messages.toString());
        }
    }

    @Test
    void aReaderBesideARunningOwnerLogsNothing() {
        try (KlogManager owner = KlogManager.open(new KlogManagerOptions(dir))) {
            appended(owner, KlogConfig.topic()).close();
            KlogManager.open(new KlogManagerOptions(dir).readOnly(true)).close();
        }
        assertEquals(0, messages.size(), messages.toString());
    }

    @Test
    void warningsAreLoggedWhileTheManagerIsOpen() throws InterruptedException {
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir))) {
            appendWithAgeLimit(manager, 1);
            String message = String.valueOf(messages.poll(1, TimeUnit.MINUTES));
            assertTrue(message.contains("already expired"), message);
        }
    }

    @Test
    void recoveryIsLoggedAndOrdinaryUseIsNot() {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = appended(manager, null)) {
            log.roll();
        }
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = appended(manager, null)) {
            manager.abandon();
        }
        assertEquals(List.of(), List.copyOf(messages));
        KlogManager.open(dir).abandon();
        assertEquals(1, count("WARNING recovered", "log=t-0"), messages.toString());
    }

    @Test
    void withoutLoggingTheFirstStreamGetsTheWarnings() {
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir).logWarnings(false))) {
            appendWithAgeLimit(manager, 1);
            try (EventStream stream = manager.events(EnumSet.of(EventType.CONFIG), 0)) {
                String events = stream.poll().toString();
                assertTrue(events.contains("already expired"), events);
            }
        }
        assertEquals(List.of(), List.copyOf(messages));
    }

    @Test
    void aSlowHandlerDelaysACloseOnlyUntilItsTimeout() {
        CompletableFuture<Void> released = new CompletableFuture<>();
        inHandler = released::join;
        try (KlogManager manager = KlogManager.open(withUnknownKey(dir))) {
            try {
                assertFalse(manager.close(Duration.ofMillis(200)));
            } finally {
                released.complete(null);
            }
        }
        assertEquals(1, count("WARNING", UNKNOWN_KEY));
    }

    @Test
    void aHandlerMayCloseTheManager() {
        CompletableFuture<KlogManager> opened = new CompletableFuture<>();
        inHandler = () -> opened.join().close();
        try (KlogManager manager = KlogManager.open(withUnknownKey(dir))) {
            opened.complete(manager);
        }
        assertEquals(1, count("WARNING", UNKNOWN_KEY));
    }

    /** Forgets one manager and waits for its thread to end, then exits while another manager is open. */
    static final class Forgetful {
        static KlogManager kept;

        public static void main(String[] args) throws InterruptedException {
            Logger logger = Logger.getLogger("io.klog");
            logger.setUseParentHandlers(false);
            kept = KlogManager.open(Path.of(args[0], "forgotten"));
            Thread thread = Thread.getAllStackTraces().keySet().stream().filter(t -> t.getName().equals("klog-warnings"))
                    .findFirst().orElseThrow();
            kept = null;
            for (int round = 0; round < 600 && Klog.leaks() == 0; round++) {
                System.gc();
                Thread.sleep(100);
            }
            thread.join(60_000);
            kept = KlogManager.open(Path.of(args[0], "open"));
            System.out.println("leaks=" + Klog.leaks() + " alive=" + thread.isAlive() + " daemon=" + thread.isDaemon());
        }
    }

    @Test
    void loggingKeepsNeitherAManagerNorTheProcessAlive() throws Exception {
        Here.Ended ended = Here.java("-cp", Here.jar() + File.pathSeparator + System.getProperty("klog.test.classes"),
                Forgetful.class.getName(), dir.toString());
        assertEquals("leaks=1 alive=false daemon=true\n", ended.output());
    }
}
