package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Warnings reach the program's logger, and are not lost at the JVM's shutdown. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class LoggerTest {
    @TempDir
    Path dir;

    private final Logger standard = Logger.getLogger("io.klog");
    private final List<String> strays = new CopyOnWriteArrayList<>();
    private final List<String> logged = new CopyOnWriteArrayList<>();
    private final KlogLogger logger = (level, message, thrown) ->
            logged.add(level + " " + message + (thrown == null ? "" : " " + thrown.getClass().getSimpleName()));

    @BeforeEach
    void capture() {
        standard.setFilter(record -> !strays.add(record.getMessage()));
    }

    @AfterEach
    void restore() {
        standard.setFilter(null);
        assertEquals(List.of(), strays);
    }

    private void assertLogged(String part) {
        assertTrue(logged.stream().anyMatch(line -> line.startsWith("WARNING") && line.contains(part)), logged.toString());
    }

    private static final class Unprintable extends RuntimeException {
        private static final long serialVersionUID = 1L;

        @Override
        public String getMessage() {
            throw new IllegalStateException("no message");
        }
    }

    @Test
    void aStoreLogsAFailureThatCannotBePrinted() throws Exception {
        try (Store store = Store.open(dir, new StoreOptions().logger(logger))) {
            Topic jobs = store.topic("jobs", TopicKind.QUEUE);
            jobs.send("k", "v");
            jobs.work("g", 1, job -> {
                throw new Unprintable();
            }, new SubscribeOptions().attempts(1).stopAtEnd(true));
        }
        assertLogged("a handler failed");
        assertLogged("dead letter");
        assertLogged("LoggerTest$Unprintable");
    }

    @Test
    void aManagerLogsToItsLogger() {
        KlogManager.open(new KlogManagerOptions(dir).config(KlogConfig.broker().load("no.such.key=1")).logger(logger)).close();
        assertLogged("no.such.key");
    }

    /** Rejects a job in a shutdown hook, after java.util.logging has removed its handlers. */
    static final class RejectsAtShutdown {
        public static void main(String[] args) throws Exception {
            Logger klog = Logger.getLogger("io.klog");
            klog.setLevel(Level.parse(args[1]));
            Store store = Store.open(Path.of(args[0]));
            Topic jobs = store.topic("jobs", TopicKind.QUEUE);
            jobs.send("k", "v");
            Runtime.getRuntime().addShutdownHook(new Thread(new FutureTask<>(() -> {
                while (klog.getParent().getHandlers().length > 0) {
                    Thread.sleep(1);
                }
                jobs.work("g", 1, job -> job.reject("no such address"), new SubscribeOptions().stopAtEnd(true));
                store.close();
                System.out.println("closed");
                return null;
            })));
        }
    }

    @ParameterizedTest
    @CsvSource({"INFO, 1", "SEVERE, 0"})
    void theShutdownKeepsWhatTheProgramHadEnabled(String level, long lines) throws Exception {
        String output = Here.run(Here.mainCommand(List.of(), RejectsAtShutdown.class, dir.toString(), level)).output();
        assertTrue(output.endsWith("closed\n"), output);
        assertEquals(lines, output.lines().filter(line -> line.contains("dead letter")).count(), output);
    }
}
