package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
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
import java.util.concurrent.TimeUnit;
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

    private static boolean isInCall(Thread thread) {
        return thread.getName().equals("klog-blocking-call") && thread.getState() == Thread.State.RUNNABLE;
    }

    /** Makes more calls to a hung owner than direct memory could hold, and a send to another store. */
    static final class Burst {
        public static void main(String[] args) throws Exception {
            Path dir = Path.of(args[0]);
            try (Store store = Store.open(dir.resolve("hung")); Store other = Store.open(dir.resolve("other"))) {
                Topic topic = store.topic("t", TopicKind.TABLE);
                Topic healthy = other.topic("t", TopicKind.TABLE);
                HungOwnerTest.pause(ProcessHandle.of(Long.parseLong(args[1])).orElseThrow(), store);
                List<Thread> threads = new ArrayList<>();
                List<Future<?>> calls = new ArrayList<>();
                try {
                    for (int n = 0; n < 1500; n++) {
                        calls.add(start(threads, () -> topic.send("k", "v")));
                        calls.add(start(threads, () -> topic.get("k")));
                    }
                    // The carriers start threads in order, so this send follows the burst.
                    start(threads, () -> healthy.send("k", "v")).get(20, TimeUnit.SECONDS);
                } finally {
                    Here.run(List.of("sh", "-c", "kill -CONT " + args[1]));
                }
                for (Future<?> call : calls) {
                    call.get();
                }
                System.out.println("done");
            }
        }
    }

    @Test
    void aBurstTakesBoundedMemoryAndSparesOtherStores() throws Exception {
        virtualThreads();
        Process owner = HungOwnerTest.startOwner(dir.resolve("hung"));
        try {
            // Java 21 would keep the direct buffer through which the library's file was read.
            List<String> options = List.of("-XX:MaxDirectMemorySize=24m", "-Djdk.nio.maxCachedBufferSize=65536");
            assertEquals("done\n", Here.run(Here.mainCommand(options, Burst.class, dir.toString(), "" + owner.pid())).output());
        } finally {
            owner.destroyForcibly().waitFor();
        }
    }

    @Test
    void queuedCallsEndWhileAllThreadsWaitForTheOwner() throws Exception {
        virtualThreads();
        Process owner = HungOwnerTest.startOwner(dir);
        try (Store store = Store.open(dir)) {
            Topic topic = store.topic("t", TopicKind.TABLE);
            HungOwnerTest.pause(owner, store);
            List<Thread> threads = new ArrayList<>();
            List<Future<?>> sends = new ArrayList<>();
            for (int n = 0; n < VirtualThreadCalls.WIDTH; n++) {
                sends.add(start(threads, () -> topic.send("k", "v")));
            }
            int running = 2 * VirtualThreadCalls.WIDTH + CallLane.SPARE_THREADS;
            while (threads.size() < running) {
                start(threads, topic::endOffsets);
            }
            while (Thread.getAllStackTraces().keySet().stream().filter(CarrierTest::isInCall).count() < running) {
                Thread.sleep(200);
            }
            Future<?> brief = start(threads, () -> topic.send(new byte[1], new byte[1], Duration.ofMillis(50)));
            Future<?> interrupted = start(threads, () -> topic.send("interrupted", "v"));
            awaitParked(threads);
            threads.get(threads.size() - 1).interrupt();
            // The limits are less than the 30 seconds after which the running calls may give up.
            assertEquals(InterruptedException.class,
                    assertThrows(ExecutionException.class, () -> interrupted.get(20, TimeUnit.SECONDS)).getCause().getClass());
            assertEquals(KlogTimeoutException.class,
                    assertThrows(ExecutionException.class, () -> brief.get(20, TimeUnit.SECONDS)).getCause().getClass());
            assertTrue(sends.stream().noneMatch(Future::isDone));
            assertEquals(0, Here.run(List.of("sh", "-c", "kill -CONT " + owner.pid())).status());
            for (Future<?> send : sends) {
                send.get();
            }
            for (Thread thread : threads) {
                thread.join();
            }
            assertNull(topic.get(new byte[1]));
            assertNull(topic.get("interrupted"));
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
