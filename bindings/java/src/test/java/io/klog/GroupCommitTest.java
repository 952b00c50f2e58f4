package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.KafkaStorageException;
import io.klog.errors.LogEndMismatchException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledForJreRange;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.JRE;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Synced appends of virtual threads share a thread and a flush, and keep the guarantees of the library's own. */
@EnabledForJreRange(min = JRE.JAVA_21)
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
@Tag("jdk21")
class GroupCommitTest {
    private static final int WRITERS = 1000;

    @TempDir
    Path dir;

    private static AppendOptions synced() {
        return new AppendOptions().durability(Durability.FSYNC);
    }

    private static RecordBatchBuilder oneRecord() {
        return new RecordBatchBuilder().add(null, new byte[10]);
    }

    private static void assertDurable(KlogLog log, AppendResult result) throws InterruptedException {
        assertTrue(log.await(OffsetKind.DURABLE, result.lastOffset(), Duration.ZERO) > result.lastOffset());
    }

    @Test
    void everyAppendIsDurableWhenItReturns() throws Exception {
        ExecutorService threads = VirtualThreadTest.virtualThreads();
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            log.append(oneRecord());
            ByteBuffer encoded = ByteBuffer.allocateDirect(100);
            log.read(0, encoded);
            encoded.flip();
            Callable<Void> writer = () -> {
                for (int n = 0; n < 5; n++) {
                    assertDurable(log, log.append(oneRecord(), synced()));
                    assertDurable(log, log.appendRaw(encoded, synced()));
                }
                return null;
            };
            for (Future<Void> done : threads.invokeAll(Collections.nCopies(100, writer))) {
                done.get();
            }
            assertEquals(1001, log.endOffset());
        }
    }

    /** The close at the end would wait for an append that had not left the group commit. */
    @Test
    void duplicatesAreSyncedAndRejectedAppendsAreNot() throws Exception {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            VirtualThreadTest.virtualThreads().submit(() -> {
                log.append(oneRecord(), synced());
                log.append(oneRecord(), new AppendOptions().producer(7, 0, 0));
                assertThrows(LogEndMismatchException.class, () -> log.append(oneRecord(), synced().expectedLogEnd(9)));
                assertEquals(-1, log.append(new RecordBatchBuilder(), synced()).lastOffset());
                assertEquals(1, log.info().recoveryPoint());
                assertEquals(1, log.append(oneRecord(), synced().producer(7, 0, 0)).lastOffset());
                assertEquals(2, log.info().recoveryPoint());
                return null;
            }).get();
        }
    }

    @Test
    void theFirstAppendAfterAConfigChangeIsLeftToTheLibrary() throws Exception {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            KlogConfig config = KlogConfig.topic().set("retention.ms", 1_000_000);
            for (Runnable change : List.<Runnable>of(() -> { }, () -> log.configure(config), () -> log.alterConfig(config),
                    () -> manager.log(new TopicPartition("t", 1), new KlogLogOptions().create(true).config(config)).close())) {
                change.run();
                assertFalse(log.groupCommit.admit());
                VirtualThreadTest.virtualThreads().submit(() -> log.append(oneRecord(), synced())).get();
                assertTrue(log.groupCommit.admit());
                log.groupCommit.withdraw();
            }
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"share", "closeLog", "closeManager", "closeTimesOut", "fail"})
    @EnabledOnOs(OS.LINUX)
    void appendsWaitForAHeldSync(String scenario) throws Exception {
        String shim = dir.resolve("gated_syncs.so").toString();
        String source = Here.root().resolve("bindings/java/src/test/c/gated_syncs.c").toString();
        assertEquals(new Here.Ended(0, ""), Here.run(List.of("cc", "-shared", "-fPIC", source, "-o", shim)));
        List<String> command = new ArrayList<>(
                List.of("env", "LD_PRELOAD=" + shim, "SYNCS_HELD=" + dir.resolve("held"), "SYNCS_FAIL=" + dir.resolve("fail")));
        command.addAll(Here.mainCommand(List.of(), GroupCommitTest.class, dir.toString(), scenario));
        Here.Ended ended = Here.run(command);
        assertEquals(0, ended.status(), ended.output());
    }

    public static void main(String[] arguments) throws Exception {
        Path dir = Path.of(arguments[0]);
        KlogManager manager = KlogManager.open(dir.resolve("data"));
        KlogLog log = manager.logOrCreate("t", 0);
        startAppend(log).get();
        long flushesBefore = flushes(log);
        Path held = Files.createFile(dir.resolve("held"));
        List<Future<AppendResult>> appends = new ArrayList<>();
        for (int n = 0; n < WRITERS; n++) {
            appends.add(startAppend(log));
        }
        assertTrue(appends.stream().noneMatch(Future::isDone));
        // An append that meets the flush at the log's lock takes a thread of its own.
        long threads = Thread.getAllStackTraces().keySet().stream().filter(t -> t.getName().equals("klog-blocking-call")).count();
        assertTrue(threads < WRITERS / 20, threads + " threads");

        switch (arguments[1]) {
            case "share" -> {
                release(held, appends);
                assertTrue(flushes(log) - flushesBefore < WRITERS / 20);
            }
            case "closeLog" -> releaseDuring(log::close, held, appends);
            case "closeManager" -> releaseDuring(manager::close, held, appends);
            case "closeTimesOut" -> {
                assertFalse(manager.close(Duration.ofMillis(10)));
                release(held, appends);
                assertTrue(manager.close(Duration.ofMinutes(1)));
                KlogManager.open(dir.resolve("data")).close();
            }
            default -> {
                Files.createFile(dir.resolve("fail"));
                Files.delete(held);
                for (Future<AppendResult> append : appends) {
                    assertInstanceOf(KafkaStorageException.class, assertThrows(ExecutionException.class, append::get).getCause());
                }
            }
        }
    }

    private static long flushes(KlogLog log) {
        return log.metrics().stream().filter(m -> m.name().contains("LogFlushRateAndTimeMs")).findFirst().orElseThrow().value();
    }

    /** Returns once the append has written its record and parked, or has ended. */
    private static Future<AppendResult> startAppend(KlogLog log) throws Exception {
        long end = log.endOffset();
        FutureTask<AppendResult> append = new FutureTask<>(() -> log.append(oneRecord(), synced()));
        Thread thread = (Thread) Thread.class.getMethod("startVirtualThread", Runnable.class).invoke(null, append);
        while (!append.isDone() && (log.endOffset() == end || thread.getState() != Thread.State.WAITING)) {
            Thread.yield();
        }
        return append;
    }

    private static void release(Path held, List<Future<AppendResult>> appends) throws Exception {
        Files.delete(held);
        for (int n = 0; n < appends.size(); n++) {
            assertEquals(n + 1, appends.get(n).get().lastOffset());
        }
    }

    private static void releaseDuring(Runnable close, Path held, List<Future<AppendResult>> appends) throws Exception {
        Thread closer = new Thread(close);
        closer.start();
        while (closer.isAlive() && closer.getState() != Thread.State.TIMED_WAITING) {
            Thread.yield();
        }
        release(held, appends);
        closer.join();
    }
}
