package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.KlogTimeoutException;
import io.klog.errors.OutcomeUnknownException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Assumptions;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** A call that blocks leaves the carrier of its virtual thread. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class CarrierTest {
    @TempDir
    Path dir;

    /** By reflection, because the tests are compiled for Java 17. */
    private static ThreadFactory virtualThreads() throws ReflectiveOperationException {
        Assumptions.assumeTrue(Runtime.version().feature() >= 21, "virtual threads begin with Java 21");
        Object builder = Thread.class.getMethod("ofVirtual").invoke(null);
        return (ThreadFactory) Class.forName("java.lang.Thread$Builder").getMethod("factory").invoke(builder);
    }

    private static <T> Future<T> start(List<Thread> started, Callable<T> call) throws ReflectiveOperationException {
        FutureTask<T> task = new FutureTask<>(call);
        Thread thread = virtualThreads().newThread(task);
        started.add(thread);
        thread.start();
        return task;
    }

    /** A thread that is in a native call stays RUNNABLE. */
    private static void awaitParked(List<Thread> threads) throws InterruptedException {
        while (!threads.stream().allMatch(thread -> thread.getState().name().endsWith("WAITING"))) {
            Thread.sleep(5);
        }
    }

    @Test
    void callsParkWhileTheOwnerHangs() throws Exception {
        virtualThreads();
        Process owner = HungOwnerTest.startOwner(dir);
        try (Store store = Store.open(dir)) {
            Topic topic = store.topic("t", TopicKind.HISTORY);
            topic.send("k", "v");
            Subscription from = topic.subscribe("g");
            Message message = from.receive();
            Subscription other = topic.subscribe("other");
            HungOwnerTest.pause(owner, store);
            List<Callable<?>> calls = List.of(() -> topic.send("k", "v"), () -> topic.get("k"), () -> topic.readKey("k"), store::status,
                    topic::endOffsets, () -> topic.subscribe(null), other::receive, Executors.callable(message::ack),
                    () -> store.updateWithPositions(tx -> tx.get(topic, "k")),
                    () -> store.updateWithPositions(tx -> tx.send(topic, "k", "v")));
            List<Thread> threads = new ArrayList<>();
            for (Callable<?> call : calls) {
                start(threads, call);
            }
            awaitParked(threads);
            owner.destroyForcibly().waitFor();
            for (Thread thread : threads) {
                thread.join();
            }
        } finally {
            owner.destroyForcibly().waitFor();
        }
    }

    @Test
    void aTimeoutAndAnInterruptEndCallsWhileALaneIsFull() throws Exception {
        virtualThreads();
        Process owner = HungOwnerTest.startOwner(dir);
        try (Store store = Store.open(dir)) {
            Topic topic = store.topic("t", TopicKind.TABLE);
            HungOwnerTest.pause(owner, store);
            List<Thread> threads = new ArrayList<>();
            List<Future<Message>> gets = new ArrayList<>();
            for (int n = 0; n < VirtualThreadCalls.WIDTH; n++) {
                gets.add(start(threads, () -> topic.get("k")));
            }
            Future<?> send = start(threads, () -> topic.send("k", "v"));
            awaitParked(threads);
            threads.get(threads.size() - 1).interrupt();
            Future<?> brief = start(threads, () -> topic.get(new byte[1], Duration.ofMillis(50)));
            assertEquals(KlogTimeoutException.class, assertThrows(ExecutionException.class, brief::get).getCause().getClass());
            // The interrupt comes before or after the request is written.
            Throwable ended = assertThrows(ExecutionException.class, send::get).getCause();
            assertTrue(ended instanceof InterruptedException || ended instanceof OutcomeUnknownException, ended.toString());
            assertTrue(gets.stream().noneMatch(Future::isDone));
            owner.destroyForcibly().waitFor();
            for (Future<Message> get : gets) {
                get.get();
            }
        } finally {
            owner.destroyForcibly().waitFor();
        }
    }

    /** Each transaction reads its key twice, so that its second read comes while it has the turn. */
    @ParameterizedTest
    @CsvSource({"true, TABLE, 1", "true, HISTORY, 1", "true, TABLE, 50", "false, TABLE, 1"})
    void manyTransactionsTakeTurns(boolean virtual, TopicKind kind, int keys) throws Exception {
        int count = 600;
        ExecutorService threads = Executors.newCachedThreadPool(virtual ? virtualThreads() : Executors.defaultThreadFactory());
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
            for (Future<?> done : threads.invokeAll(Collections.nCopies(count, (Callable<Object>) increment::call))) {
                done.get();
            }
            assertEquals(String.valueOf(count / keys), topic.get("k0").valueText());
            assertTrue(runs.get() <= 5 * count, runs + " runs");
        } finally {
            threads.shutdown();
        }
    }

    @Test
    void onlyAnAppendThatSyncsLeavesTheCarrier() throws Exception {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("a", 0)) {
            assertFalse(log.parksInAppend(new AppendOptions().durability(Durability.FSYNC)));
            start(new ArrayList<>(), () -> {
                assertFalse(log.parksInAppend(null));
                assertTrue(log.parksInAppend(new AppendOptions().durability(Durability.FSYNC)));
                log.alterConfig(KlogConfig.topic().set("flush.messages", 1));
                assertTrue(log.parksInAppend(null));
                assertEquals(0, log.append(null, new byte[1]));
                log.alterConfig(null, "flush.messages");
                assertFalse(log.parksInAppend(null));
                return null;
            }).get();
        }
    }

    @Test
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
