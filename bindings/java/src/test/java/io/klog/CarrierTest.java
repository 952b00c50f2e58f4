package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.KlogTimeoutException;
import io.klog.errors.OutcomeUnknownException;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** A call that blocks leaves the carrier of its virtual thread. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class CarrierTest {
    private static final long OWNER_MS = CallLimit.ownerMs;
    private static final long SHORT_OWNER_MS = 4000;

    @TempDir
    Path dir;

    private final List<Thread> threads = new ArrayList<>();
    private Process owner;
    private Store client;

    /** By reflection, because the tests are compiled for Java 17. */
    private static ThreadFactory virtualThreads() throws ReflectiveOperationException {
        Assumptions.assumeTrue(Runtime.version().feature() >= 21, "virtual threads begin with Java 21");
        Object builder = Thread.class.getMethod("ofVirtual").invoke(null);
        return (ThreadFactory) Class.forName("java.lang.Thread$Builder").getMethod("factory").invoke(builder);
    }

    private <T> Future<T> start(Callable<T> call) throws ReflectiveOperationException {
        return start(virtualThreads(), call);
    }

    private <T> Future<T> start(ThreadFactory factory, Callable<T> call) {
        FutureTask<T> task = new FutureTask<>(call);
        Thread thread = factory.newThread(task);
        threads.add(thread);
        thread.start();
        return task;
    }

    private List<Future<?>> start(int count, Callable<?> call) throws ReflectiveOperationException {
        List<Future<?>> calls = new ArrayList<>();
        while (calls.size() < count) {
            calls.add(start(call));
        }
        return calls;
    }

    /** A thread that is in a native call stays RUNNABLE. */
    private void awaitParked() throws InterruptedException {
        while (!threads.stream().allMatch(thread -> thread.getState().name().endsWith("WAITING"))) {
            Thread.sleep(5);
        }
    }

    private void interruptLatest() throws InterruptedException {
        awaitParked();
        threads.get(threads.size() - 1).interrupt();
    }

    private static void awaitAll(List<Future<?>> calls) throws Exception {
        for (Future<?> call : calls) {
            call.get();
        }
    }

    /** It waits for less than the 30 seconds after which the library gives up. */
    private static Throwable failureOf(Future<?> call) {
        return assertThrows(ExecutionException.class, () -> call.get(20, TimeUnit.SECONDS)).getCause();
    }

    /** Starts the owner and its client, and returns a topic of the client. */
    private Topic connect(TopicKind kind) throws Exception {
        virtualThreads();
        owner = HungOwnerTest.startOwner(dir);
        client = Store.open(dir);
        return client.topic("t", kind);
    }

    private void pauseOwner() throws Exception {
        HungOwnerTest.pause(owner, client);
    }

    private static void resume(long pid) throws IOException {
        assertEquals(0, Here.run(List.of("sh", "-c", "kill -CONT " + pid)).status());
    }

    private void joinThreads() throws InterruptedException {
        for (Thread thread : threads) {
            thread.join();
        }
    }

    @AfterEach
    void disconnect() throws InterruptedException {
        CallLimit.ownerMs = OWNER_MS;
        if (owner != null) {
            owner.destroyForcibly().waitFor();
        }
        if (client != null) {
            client.close();
        }
        joinThreads();
    }

    @Test
    @Tag("jdk21")
    void callsParkWhileTheOwnerHangs() throws Exception {
        Topic topic = connect(TopicKind.HISTORY);
        topic.send("k", "v");
        Subscription from = topic.subscribe("g");
        Message message = from.receive();
        Subscription other = topic.subscribe("other");
        pauseOwner();
        List<Callable<?>> calls = List.of(() -> topic.send("k", "v"), () -> topic.get("k"), () -> topic.readKey("k"), client::status,
                topic::endOffsets, () -> topic.subscribe(null), other::receive, Executors.callable(message::ack),
                () -> client.updateWithPositions(tx -> tx.get(topic, "k")),
                () -> client.updateWithPositions(tx -> tx.send(topic, "k", "v")));
        for (Callable<?> call : calls) {
            start(call);
        }
        awaitParked();
        owner.destroyForcibly().waitFor();
        joinThreads();
        from.close();
    }

    /** Makes more calls to a hung owner than direct memory could hold, and a send to another store. */
    static final class Burst {
        public static void main(String[] args) throws Exception {
            CarrierTest test = new CarrierTest();
            long owner = Long.parseLong(args[1]);
            try (Store store = Store.open(Path.of(args[0])); Store other = Store.open(Path.of(args[2]))) {
                Topic topic = store.topic("t", TopicKind.TABLE);
                Topic healthy = other.topic("t", TopicKind.TABLE);
                HungOwnerTest.pause(ProcessHandle.of(owner).orElseThrow(), store);
                List<Future<?>> calls = new ArrayList<>();
                try {
                    calls.addAll(test.start(1500, () -> topic.send("k", "v")));
                    calls.addAll(test.start(1500, () -> topic.get("k")));
                    // The carriers start threads in order, so this send follows the burst.
                    test.start(() -> healthy.send("k", "v")).get(20, TimeUnit.SECONDS);
                } finally {
                    resume(owner);
                }
                awaitAll(calls);
                System.out.println("done");
            }
        }
    }

    @Test
    void aBurstTakesBoundedMemoryAndSparesOtherStores(@TempDir Path other) throws Exception {
        connect(TopicKind.TABLE);
        // Java 21 would keep the direct buffer through which the library's file was read.
        List<String> options = List.of("-XX:MaxDirectMemorySize=24m", "-Djdk.nio.maxCachedBufferSize=65536");
        List<String> command = Here.mainCommand(options, Burst.class, dir.toString(), "" + owner.pid(), other.toString());
        assertEquals("done\n", Here.run(command).output());
    }

    private static boolean isInCall(Thread thread) {
        return thread.getName().equals("klog-blocking-call") && thread.getState() == Thread.State.RUNNABLE;
    }

    /** Pauses the owner, and occupies the lanes of sends and of endOffsets, and all spare threads. Returns the sends. */
    private List<Future<?>> occupyAllThreads(Topic topic) throws Exception {
        pauseOwner();
        List<Future<?>> sends = start(VirtualThreadCalls.WIDTH, () -> topic.send("k", "v"));
        start(VirtualThreadCalls.WIDTH + CallLane.SPARE_THREADS, topic::endOffsets);
        while (Thread.getAllStackTraces().keySet().stream().filter(CarrierTest::isInCall).count() < threads.size()) {
            Thread.sleep(200);
        }
        return sends;
    }

    @Test
    void queuedCallsEndWhileAllThreadsWaitForTheOwner() throws Exception {
        Topic topic = connect(TopicKind.TABLE);
        List<Future<?>> sends = occupyAllThreads(topic);
        CallLimit.ownerMs = SHORT_OWNER_MS;
        Future<?> brief = start(() -> topic.send(new byte[1], new byte[1], Duration.ofMillis(50)));
        List<Future<?>> timedOut = List.of(brief, start(() -> topic.send("unlimited", "v")), start(topic::endOffsets),
                start(() -> topic.endOffsets(Duration.ofMinutes(1))));
        Future<?> interrupted = start(() -> topic.send("interrupted", "v"));
        interruptLatest();
        assertInstanceOf(InterruptedException.class, failureOf(interrupted));
        for (Future<?> call : timedOut) {
            assertInstanceOf(KlogTimeoutException.class, failureOf(call));
        }
        assertTrue(sends.stream().noneMatch(Future::isDone));
        resume(owner.pid());
        awaitAll(sends);
        assertNull(topic.get(new byte[1]));
        assertNull(topic.get("unlimited"));
        assertNull(topic.get("interrupted"));
    }

    @Test
    void aTimeoutAndAnInterruptEndCallsWhileALaneIsFull() throws Exception {
        Topic topic = connect(TopicKind.TABLE);
        pauseOwner();
        List<Future<?>> gets = start(VirtualThreadCalls.WIDTH, () -> topic.get("k"));
        Future<?> send = start(() -> topic.send("k", "v"));
        interruptLatest();
        assertInstanceOf(KlogTimeoutException.class, failureOf(start(() -> topic.get(new byte[1], Duration.ofMillis(50)))));
        // The interrupt comes before or after the request is written.
        Throwable ended = failureOf(send);
        assertTrue(ended instanceof InterruptedException || ended instanceof OutcomeUnknownException, ended.toString());
        assertTrue(gets.stream().noneMatch(Future::isDone));
        owner.destroyForcibly().waitFor();
        awaitAll(gets);
    }

    /** The first calls keep their places for the library's 30 seconds, and the queued ones have only the short limit. */
    @Test
    @Tag("jdk21")
    void theTimeInAQueueCountsTowardsTheOwnersLimit() throws Exception {
        Topic topic = connect(TopicKind.TABLE);
        Topic jobs = client.topic("jobs", TopicKind.QUEUE);
        jobs.send("k", "v");
        Subscription from = jobs.subscribe("g");
        Message job = from.receive();
        pauseOwner();
        start(KeyGates.READERS_MAX, () -> client.updateWithPositions(tx -> tx.get(topic, "k")));
        start(Admission.READS_MAX, () -> topic.get("k"));
        start(Admission.WRITES_MAX, () -> topic.send("k", "v"));
        awaitParked();
        CallLimit.ownerMs = SHORT_OWNER_MS;
        Future<?> ack = start(() -> client.updateWithPositions(tx -> tx.ack(job)));
        Future<?> send = start(() -> topic.send("k", "v"));
        // The function catches the failure, because its update makes another call to the owner before it ends.
        CountDownLatch failedReads = new CountDownLatch(2);
        Callable<?> update = () -> client.updateWithPositions(tx -> {
            assertThrows(KlogTimeoutException.class, () -> tx.get(topic, "k"));
            failedReads.countDown();
        });
        start(update);
        start(Thread::new, update);
        assertInstanceOf(KlogTimeoutException.class, failureOf(start(() -> topic.get("k"))));
        assertTrue(failedReads.await(20, TimeUnit.SECONDS));
        // It depends on whether the request was written.
        Throwable ended = failureOf(send);
        assertTrue(ended instanceof KlogTimeoutException || ended instanceof OutcomeUnknownException, ended.toString());
        assertThrows(TimeoutException.class, () -> ack.get(1, TimeUnit.SECONDS));
        resume(owner.pid());
        ack.get();
        from.close();
    }

    /** Each transaction reads its key twice, so that its second read comes while it has the turn. */
    @ParameterizedTest
    @CsvSource({"true, TABLE, 1", "true, HISTORY, 1", "true, TABLE, 50", "false, TABLE, 1"})
    void manyTransactionsTakeTurns(boolean virtual, TopicKind kind, int keys) throws Exception {
        int count = 600;
        ExecutorService pool = Executors.newCachedThreadPool(virtual ? virtualThreads() : Executors.defaultThreadFactory());
        try (Store store = Store.open(dir, new StoreOptions().deferSync(true))) {
            Topic topic = store.topic("stock", kind);
            AtomicInteger runs = new AtomicInteger();
            AtomicInteger next = new AtomicInteger();
            Callable<?> increment = () -> {
                String key = "k" + next.getAndIncrement() % keys;
                return store.updateWithPositions(tx -> {
                    runs.incrementAndGet();
                    Object first = kind == TopicKind.TABLE ? tx.get(topic, key) : tx.readKey(topic, key, 0, 1);
                    Thread.sleep(1);
                    Message seen = tx.get(topic, key);
                    tx.send(topic, key, String.valueOf(first == null || seen == null ? 1 : Integer.parseInt(seen.valueText()) + 1));
                });
            };
            for (Future<?> done : pool.invokeAll(Collections.nCopies(count, (Callable<Object>) increment::call))) {
                done.get();
            }
            assertEquals(String.valueOf(count / keys), topic.get("k0").valueText());
            assertTrue(runs.get() <= 5 * count, runs + " runs");
        } finally {
            pool.shutdown();
        }
    }

    @Test
    @Tag("jdk21")
    void handlersRunOnVirtualThreads() throws Exception {
        SubscribeOptions options = new SubscribeOptions().stopAtEnd(true).threadFactory(virtualThreads());
        try (Store store = Store.open(dir)) {
            Topic jobs = store.topic("jobs", TopicKind.QUEUE);
            jobs.sendAll(OwnerAndClient.numbered(200, -1), null);
            AtomicInteger onVirtual = new AtomicInteger();
            jobs.work("g", 100, job -> onVirtual.addAndGet(VirtualThreadCalls.isCurrentVirtual() ? 1 : 0), options);
            assertEquals(200, onVirtual.get());
        }
    }

    @Test
    void theBlockingFunctionsAreFoundInTheHeader() {
        List<String> names = List.of(BlockingFunctions.NAMES);
        assertTrue(names.containsAll(List.of("storeSendPacked", "storeClose", "txnCommit", "flush", "write")), names.toString());
        assertFalse(names.contains("txnBegin") || names.contains("cancelFire") || names.contains("viewOpen"), names.toString());
    }
}
