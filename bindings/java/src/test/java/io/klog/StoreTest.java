package io.klog;

import static io.klog.ErrorsTest.bytes;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.InvalidConfigurationException;
import io.klog.errors.KlogCancelledException;
import io.klog.errors.KlogClosedException;
import io.klog.errors.LogDirLockedException;
import io.klog.errors.LogFullException;
import io.klog.errors.NotHeldException;
import io.klog.errors.ReadOnlyException;
import io.klog.errors.RecordTooLargeException;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.AbstractQueuedSynchronizer;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Logger;
import javax.tools.ToolProvider;
import jdk.jfr.Recording;
import jdk.jfr.consumer.RecordingFile;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** What the binding adds to the store: values, waits, transactions and workers. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class StoreTest {
    private static final byte[] BULKY = new byte[64 << 10];
    private static final SubscribeOptions TO_END = new SubscribeOptions().stopAtEnd(true);

    @TempDir
    Path dir;
    private Store store;

    /** A call that is parked on another thread. */
    private record Parked(Thread thread, FutureTask<?> result) {
        static Parked in(Callable<?> call) {
            FutureTask<?> result = new FutureTask<>(call);
            Thread thread = new Thread(result);
            thread.start();
            return new Parked(thread, result).settled();
        }

        Parked settled() {
            // On a running virtual thread, getState takes its interrupt lock, and so would itself cause pinning.
            while (thread.isAlive() && (!isParkedInJava() || thread.getState() != Thread.State.TIMED_WAITING)) {
                Thread.yield();
            }
            return this;
        }

        /** A virtual thread also parks, on a future, while the library runs its call. It soon runs again. */
        private boolean isParkedInJava() {
            return LockSupport.getBlocker(thread) instanceof AbstractQueuedSynchronizer;
        }

        Throwable failure() {
            return assertThrows(ExecutionException.class, result::get).getCause();
        }
    }

    @BeforeEach
    void open() throws InterruptedException {
        store = Store.open(dir.resolve("data"), new StoreOptions().maxBytes(64 << 20).logWarnings(false));
    }

    @AfterEach
    void close() {
        store.close();
    }

    private Topic queue(String name, String... values) throws InterruptedException {
        Topic topic = store.topic(name, TopicKind.QUEUE);
        for (String value : values) {
            topic.send(null, value);
        }
        return topic;
    }

    private Topic fullQueue() {
        Topic topic = store.topic("full", TopicKind.QUEUE, new TopicOptions().maxBytes(1 << 20).groups("slow"));
        LogFullException full = assertThrows(LogFullException.class, () -> {
            for (int n = 0; n < 100; n++) {
                topic.send(null, BULKY, Duration.ofMillis(100));
            }
        });
        assertTrue(full.getMessage().contains("slow"), full.getMessage());
        return topic;
    }

    private static List<String> unread(Topic topic, String group) {
        List<String> values = new ArrayList<>();
        try (Subscription from = topic.subscribe(group, TO_END)) {
            from.forEach(message -> values.add(message.valueText()));
        }
        return values;
    }

    @Test
    void messagesKeepEveryField() throws Exception {
        Topic topic = store.topic("t", TopicKind.HISTORY);
        List<Header> headers = List.of(new Header("a", bytes("b")), new Header("null", null));
        assertEquals(List.of(new Position(0, 0), new Position(0, 1)),
                topic.sendAll(new RecordBatchBuilder().add(5, bytes("k"), BULKY, headers).add(6, new byte[0], null), null));
        try (Subscription from = topic.subscribe("g", TO_END)) {
            Message first = from.receive();
            Message second = from.receive();
            assertNull(from.receive());
            assertEquals(List.of("k", 5L, headers), List.of(first.keyText(), first.timestamp(), first.headers()));
            assertArrayEquals(BULKY, first.value());
            assertEquals(Arrays.asList("", null, 1L), Arrays.asList(second.keyText(), second.valueText(), second.offset()));
            Thread.currentThread().interrupt();
            first.ack();
            assertTrue(Thread.interrupted());
            assertThrows(NotHeldException.class, () -> store.update(tx -> tx.ack(first)));
        }
        assertArrayEquals(BULKY, topic.get("k").value());
        assertNull(topic.get("absent"));
        for (SubscribeOptions start : List.of(new SubscribeOptions().startAtOffset(1), new SubscribeOptions().startAtTime(6))) {
            try (Subscription from = topic.subscribe(null, start)) {
                assertEquals(1, from.receive().offset());
            }
        }
        try (Subscription from = topic.subscribe(null, new SubscribeOptions().startAtEnd())) {
            assertNull(from.receive(Duration.ZERO));
            assertNull(from.receive(Duration.ofMillis(5)));
        }
    }

    @Test
    void aBackupKeepsTheSettings() throws Exception {
        Topic topic = store.topic("-", TopicKind.QUEUE, new TopicOptions().partitions(2).maxBytes(8 << 20).maxAge(Duration.ofHours(1))
                .groups("g", "h").config("max.message.bytes", "1000"));
        assertThrows(RecordTooLargeException.class, () -> topic.send(null, BULKY));
        assertThrows(InvalidConfigurationException.class, () -> store.topic("-", TopicKind.TABLE));
        assertThrows(IllegalArgumentException.class, () -> new TopicOptions().groups("a,b"));
        topic.send("k", "a");
        topic.deleteGroup("h");
        store.verify();
        assertTrue(store.metrics().endsWith("# EOF\n"));
        Path target = dir.resolve("backup");
        store.backup(target);
        store.deleteTopic("-");
        assertEquals(Map.of(), store.status().topics());
        try (Store backup = Store.open(target, new StoreOptions().exclusive(true));
                Store reader = Store.open(target, new StoreOptions().readOnly(true))) {
            assertThrows(LogDirLockedException.class, () -> Store.open(target));
            assertThrows(ReadOnlyException.class, () -> reader.topic("-", TopicKind.EXISTING).send("k", "v"));
            assertThrows(IllegalArgumentException.class, () -> backup.update(tx -> tx.send(topic, "k", "v")));
            StoreStatus status = backup.status();
            assertEquals(List.of(64L << 20, ProcessHandle.current().pid()), List.of(store.status().maxBytes(), status.ownerPid()));
            TopicStatus of = status.topics().get("-");
            assertEquals(List.of(TopicKind.QUEUE, 2, 1L, 8L << 20, 3_600_000L, "", Set.of("g")),
                    List.of(of.kind(), of.partitions(), of.records(), of.maxBytes(), of.maxAgeMs(), of.error(), of.groups().keySet()));
            assertEquals(1, of.groups().get("g").lag(), status.toString());
        }
    }

    @Test
    void aTimeoutOrAnInterruptEndsABackupAndAVerification() throws Exception {
        Topic topic = store.topic("t", TopicKind.HISTORY, new TopicOptions().partitions(16));
        topic.send("k", "v");
        Path target = dir.resolve("backup");
        for (Executable call : List.<Executable>of(() -> store.backup(target, null, Duration.ZERO), () -> store.verify(Duration.ZERO))) {
            // A call may finish before it first checks its timeout.
            assertEquals(Status.TIMED_OUT, assertThrows(KlogException.class, () -> {
                for (int n = 0; n < 100; n++) {
                    call.execute();
                }
            }).status());
            Thread.currentThread().interrupt();
            assertThrows(InterruptedException.class, call);
        }
        store.backup(target, null, Duration.ofMinutes(1));
        try (Store backup = Store.open(target)) {
            backup.verify(Duration.ofMinutes(1));
            assertEquals("v", backup.topic("t", TopicKind.EXISTING).get("k").valueText());
        }
    }

    @Test
    void warningsAreLoggedBeforeTheCloseReturns() throws Exception {
        queue("torn", "a");
        store.close();
        Files.delete(dir.resolve("data/.kafka_cleanshutdown"));
        Path segment = dir.resolve("data/torn-0/00000000000000000000.log");
        Files.write(segment, Arrays.copyOf(Files.readAllBytes(segment), 30), StandardOpenOption.APPEND);
        List<String> logged = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("io.klog");
        logger.setFilter(line -> !logged.add(line.getMessage()));
        try {
            Store.open(dir.resolve("data")).close();
        } finally {
            logger.setFilter(null);
        }
        assertTrue(logged.toString().contains("torn-0"), logged.toString());
    }

    @Test
    void aBlockedLoggerDelaysNoWait() throws Exception {
        store.close();
        CompletableFuture<Boolean> logging = new CompletableFuture<>();
        CompletableFuture<Boolean> finished = new CompletableFuture<>();
        Logger logger = Logger.getLogger("io.klog");
        logger.setFilter(line -> logging.complete(true) && finished.join());
        // Lowering the limit raises a warning.
        store = Store.open(dir.resolve("data"), new StoreOptions().maxBytes(32 << 20));
        try (Subscription from = queue("t").subscribe(null)) {
            logging.get();
            Parked receiver = Parked.in(() -> from.receive().valueText());
            queue("t", "a");
            assertEquals("a", receiver.result.get(30, TimeUnit.SECONDS));
        } finally {
            finished.complete(false);
            logger.setFilter(null);
        }
    }

    @Test
    void anInterruptOrACloseEndsAWait() throws Exception {
        Topic full = fullQueue();
        try (Subscription a = queue("t").subscribe("a"); Subscription b = queue("t").subscribe("b")) {
            List<Parked> interrupted = List.of(Parked.in(a::receive), Parked.in(a.iterator()::next),
                    Parked.in(() -> full.send(null, BULKY)));
            interrupted.forEach(call -> call.thread.interrupt());
            assertInstanceOf(InterruptedException.class, interrupted.get(0).failure());
            assertInstanceOf(KlogCancelledException.class, interrupted.get(1).failure());
            assertTrue(assertInstanceOf(LogFullException.class, interrupted.get(2).failure().getCause()).getMessage().contains("slow"));
            List<Parked> closed = List.of(Parked.in(a::receive), Parked.in(b::receive), Parked.in(() -> full.send(null, BULKY)));
            a.close();
            assertInstanceOf(KlogClosedException.class, closed.get(0).failure());
            store.close();
            closed.forEach(call -> assertInstanceOf(KlogClosedException.class, call.failure()));
            assertThrows(KlogClosedException.class, store::verify);
        }
    }

    @Test
    void aSenderContinuesWhenThereIsSpace() throws Exception {
        Topic full = fullQueue();
        long records = store.status().topics().get("full").records();
        Parked sender = Parked.in(() -> full.send(null, BULKY));
        full.work("slow", 2, job -> { }, TO_END);
        assertEquals(new Position(0, records), sender.result.get());
    }

    @Test
    void aThousandVirtualThreadsWaitWithoutPinning() throws Exception {
        Assumptions.assumeTrue(Runtime.version().feature() >= 21, "virtual threads begin with Java 21");
        Topic topic = queue("-");
        try (Recording pinned = new Recording()) {
            List<Parked> all = new ArrayList<>();
            pinned.enable("jdk.VirtualThreadPinned").withoutThreshold();
            pinned.start();
            for (int n = 0; n < 1000; n++) {
                FutureTask<String> result = new FutureTask<>(() -> {
                    try (Subscription from = topic.subscribe(null)) {
                        return from.receive().valueText();
                    }
                });
                Thread thread = (Thread) Thread.class.getMethod("startVirtualThread", Runnable.class).invoke(null, result);
                all.add(new Parked(thread, result).settled());
            }
            pinned.stop();
            topic.send(null, "a");
            for (Parked call : all) {
                assertEquals("a", call.result.get());
            }
            pinned.dump(dir.resolve("pinned.jfr"));
            assertEquals(List.of(), RecordingFile.readAllEvents(dir.resolve("pinned.jfr")));
        }
    }

    @Test
    void anUpdateRunsAgainAfterAConflict() throws Exception {
        Topic table = store.topic("t", TopicKind.TABLE);
        AtomicInteger runs = new AtomicInteger();
        store.update(tx -> {
            Message old = tx.get(table, "k");
            if (runs.incrementAndGet() < 3) {
                table.send("k", "run " + runs);
            }
            // The first run throws, because the key is absent.
            tx.send(table, "k", "after " + old.valueText());
        });
        assertThrows(IOException.class, () -> store.update(tx -> {
            tx.send(table, "k", null);
            assertNull(tx.get(table, "k"));
            throw new IOException();
        }));
        assertEquals("after run 2", table.get("k").valueText());
    }

    @Test
    void workAnswersEachResultOfItsHandler() throws Exception {
        Topic jobs = queue("jobs", "ok", "throw", "reject", "postpone", "full", "tx", "interrupt");
        Map<String, String> attempts = new ConcurrentSkipListMap<>();
        jobs.work("g", 4, job -> {
            boolean first = attempts.merge(job.valueText(), "" + job.attempt(), String::concat).length() == 1;
            switch (first || job.attempt() > 1 ? job.valueText() : "ok") {
                case "throw" -> throw new IOException("no route");
                case "reject" -> job.reject("no route");
                case "postpone" -> job.postpone(Duration.ofMillis(1));
                case "full" -> throw new IOException(Failure.full(""));
                case "tx" -> store.update(tx -> tx.ack(job));
                case "interrupt" -> Thread.currentThread().interrupt();
                default -> { }
            }
        }, new SubscribeOptions().attempts(2).delays(Duration.ofMillis(1)).stopAtEnd(true));
        assertEquals("{full=11, interrupt=1, ok=1, postpone=11, reject=1, throw=12, tx=1}", attempts.toString());
        try (Subscription dead = jobs.deadLetters("g").subscribe(null)) {
            for (int n = 0; n < 2; n++) {
                assertTrue(dead.receive().headers().stream().anyMatch(header -> new String(header.value()).contains("no route")));
            }
        }
        assertEquals(2, store.status().topics().get("jobs").groups().get("g").dead());
        assertEquals(2, jobs.requeue("g"));
    }

    @Test
    void aRecordIsDeliveredAgainAfterItsTimeLimit() throws Exception {
        SubscribeOptions options = new SubscribeOptions().work(true).timeLimit(Duration.ofMillis(20)).delays(Duration.ZERO);
        try (Subscription jobs = queue("jobs", "slow").subscribe("g", options)) {
            Message first = jobs.receive();
            assertEquals(2, jobs.receive().attempt());
            assertThrows(NotHeldException.class, first::ack);
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void stoppedWorkFinishesItsRunningJobs(boolean interrupt) throws Exception {
        Topic jobs = queue("jobs", "finish", "blocked", "later");
        Topic results = queue("results");
        Topic full = fullQueue();
        CountDownLatch stopped = new CountDownLatch(1);
        try (CancelToken cancel = new CancelToken()) {
            Runnable stop = interrupt ? Thread.currentThread()::interrupt : cancel::cancel;
            Topic.Handler handler = job -> {
                if (job.valueText().equals("blocked")) {
                    try {
                        stop.run();
                        full.send(null, new byte[2 * BULKY.length]);
                    } finally {
                        stopped.countDown();
                    }
                }
                stopped.await();
                results.send(null, job.value());
            };
            if (interrupt) {
                assertThrows(InterruptedException.class, () -> jobs.work("g", 2, handler));
            } else {
                jobs.work("g", 2, handler, null, cancel);
            }
        }
        assertEquals(List.of("finish"), unread(results, null));
        Map<String, Integer> left = new ConcurrentSkipListMap<>();
        jobs.work("g", 1, job -> left.put(job.valueText(), job.attempt()), TO_END);
        assertEquals(Map.of("blocked", 1, "later", 1), left);
    }

    @Test
    void workFailsWhenItsStoreCloses() {
        assertThrows(KlogClosedException.class, () -> queue("jobs", "a").work("g", 3, job -> store.close()));
    }

    @ParameterizedTest
    @ValueSource(strings = {"Outbox", "Accounts", "Telemetry", "Jobs"})
    void aSampleRunsInASecondProcess(String name) throws Exception {
        Path source = Here.root().resolve("bindings/java/examples/store/" + name + ".java");
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-cp", Here.jar().toString(), "-d", dir.toString(),
                source.toString()));
        Here.Ended ended = Here.java("-cp", Here.jar() + ":" + dir, name, dir.resolve("data").toString());
        assertEquals(0, ended.status(), ended.output());
        // Gaps and warnings go to standard error, which is mixed in.
        List<String> expected = Files.readAllLines(Here.root().resolve("bindings/c/store/" + name.toLowerCase() + ".out"));
        assertEquals(expected, ended.output().lines().filter(expected::contains).toList(), ended.output());
        assertEquals(name.equals("Telemetry"), ended.output().contains("gap of"));
    }
}
