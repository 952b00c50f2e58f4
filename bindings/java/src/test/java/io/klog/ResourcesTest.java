package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.File;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Direct memory, handles and directories are released when ordinary code expects it. */
class ResourcesTest {
    @TempDir
    Path dir;

    /** Uses a new builder and a new cursor for each record, in a thread that is interrupted before the first load. */
    static final class Churn {
        public static void main(String[] args) {
            Thread.currentThread().interrupt();
            try (KlogManager manager = KlogManager.open(Path.of(args[0])); KlogLog log = manager.logOrCreate("a", 0)) {
                byte[] large = new byte[30_000];
                int intact = 0;
                for (int n = 0; n < Integer.parseInt(args[1]); n++) {
                    byte[] value = n % 100 == 0 ? large : new byte[9];
                    Arrays.fill(value, (byte) n);
                    log.append(new RecordBatchBuilder().add(null, value));
                    Klog.partitionForKey(large, 1);
                    try (Cursor cursor = log.cursor(n)) {
                        intact += Arrays.equals(value, cursor.next().valueBytes()) ? 1 : 0;
                    }
                }
                System.out.println(intact + " " + Thread.interrupted());
            }
        }
    }

    @Test
    void neitherAnInterruptNorShortLivedBuffersStopAProgram() throws Exception {
        Here.Ended ended = Here.java("-Xms512m", "-Xmx512m", "-XX:+DisableExplicitGC", "-XX:MaxDirectMemorySize=40m",
                "-Dklog.cache.dir=" + dir.resolve("cache"), "-Duser.home=" + dir, "-Djava.io.tmpdir=" + dir,
                "-cp", Here.jar() + File.pathSeparator + System.getProperty("klog.test.classes"),
                Churn.class.getName(), dir.resolve("data").toString(), "3000");
        assertEquals("3000 true\n", ended.output());
    }

    @Test
    void unclosedLogHandlesAreReclaimedUnlessAWaitUsesThem() throws Exception {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("a", 0)) {
            CompletableFuture<Long> reached = manager.logOrCreate("a", 0).whenReached(OffsetKind.LOG_END, 0);
            long before = manager.info().openHandles();
            for (int n = 0; n < 100; n++) {
                manager.logOrCreate("a", 0).endOffset();
            }
            LeakGate.collectUntil(() -> manager.info().openHandles() <= before);
            assertEquals(100, Klog.leaks());
            log.append(new byte[1], null);
            assertEquals(1, reached.get());
        } finally {
            Handle.forgetLeaks();
        }
    }

    @Test
    void everyConcurrentCloseReturnsWithTheDirectoryReleased() throws Exception {
        ExecutorService threads = Executors.newFixedThreadPool(2);
        try {
            for (int round = 1; round <= 10; round++) {
                KlogManager manager = KlogManager.open(dir);
                Appender appender;
                try (KlogLog log = manager.logOrCreate("a", 0)) {
                    appender = log.appender(null);
                }
                appender.add(new RecordBatchBuilder().add(new byte[1], null));
                CyclicBarrier start = new CyclicBarrier(2);
                Callable<Long> closeAndReopen = () -> {
                    start.await();
                    appender.close();
                    manager.close();
                    synchronized (start) {
                        try (KlogManager again = KlogManager.open(dir); KlogLog log = again.logOrCreate("a", 0)) {
                            return log.endOffset();
                        }
                    }
                };
                for (Future<Long> end : threads.invokeAll(Collections.nCopies(2, closeAndReopen))) {
                    assertEquals(round, end.get());
                }
            }
        } finally {
            threads.shutdown();
        }
    }
}
