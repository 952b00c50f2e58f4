package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.LogFullException;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Logger;
import java.util.stream.Collectors;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** What work does with a handler that fails or hangs. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class OutcomesTest {
    private final Logger logger = Logger.getLogger("io.klog");
    private final List<String> logged = new CopyOnWriteArrayList<>();
    private Store store;
    private Topic jobs;

    @BeforeEach
    void open(@TempDir Path dir) throws Exception {
        logger.setFilter(record -> !logged.add(record.getMessage() + " " + record.getThrown()));
        store = Store.open(dir);
        jobs = store.topic("jobs", TopicKind.QUEUE);
    }

    @AfterEach
    void close() {
        store.close();
        logger.setFilter(null);
    }

    private void endAs(String name, Message job) throws Exception {
        switch (name) {
            case "return" -> { }
            case "fail" -> throw new NullPointerException("no route");
            case "full" -> throw Failure.full("");
            case "wrapped-full" -> throw new IOException(Failure.full(""));
            case "wrapped-failure" -> throw new IOException(Failure.of(Status.BUSY.code()));
            case "stray-cancellation" -> throw new InterruptedException();
            case "retry" -> job.retry("");
            case "reject" -> job.reject("");
            case "postpone" -> job.postpone(Duration.ZERO);
            case "transaction" -> store.update(tx -> tx.ack(job));
            default -> throw new StackOverflowError(name);
        }
    }

    private long countLogged(String part) {
        return logged.stream().filter(line -> line.contains(part)).count();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void eachOutcomeHasTheEffectInTheTable(boolean hasTimeLimit) throws Exception {
        Map<String, String> expected = Files.readAllLines(Here.root().resolve("tests/data/handler-outcomes.txt")).stream()
                .filter(line -> !line.startsWith("#")).map(line -> line.split(" ")).collect(Collectors.toMap(row -> row[0], row -> row[1]));
        for (String name : expected.keySet()) {
            jobs.send(null, name);
        }
        Map<String, String> runs = new ConcurrentHashMap<>();
        jobs.work("g", 4, job -> {
            boolean isFirst = runs.merge(job.valueText(), "" + job.attempt(), String::concat).length() == 1;
            endAs(isFirst ? job.valueText() : "return", job);
        }, new SubscribeOptions().attempts(2).delays(Duration.ZERO).timeLimit(hasTimeLimit ? Duration.ofHours(1) : null).stopAtEnd(true));
        assertEquals(expected, runs);
        store.close();
        // Once by the library, and once with the stack trace.
        assertEquals(2, countLogged("NullPointerException: no route"), logged.toString());
        assertEquals(1, countLogged("so it is a dead letter"), logged.toString());
    }

    @Test
    void aHandlerMayUseSpaceThatAFullQueueLeaves() throws Exception {
        Topic full = store.topic("full", TopicKind.QUEUE, new TopicOptions().maxBytes(1 << 20).groups("slow"));
        byte[] block = new byte[16_000];
        assertThrows(LogFullException.class, () -> {
            for (int n = 0; n < 100; n++) {
                full.send(null, block, Duration.ZERO);
            }
        });
        jobs.send(null, "a");
        AtomicInteger sent = new AtomicInteger();
        jobs.work("g", 1, job -> {
            full.send(null, block, Duration.ZERO);
            sent.incrementAndGet();
        }, new SubscribeOptions().stopAtEnd(true));
        assertEquals(1, sent.get());
    }

    @Test
    void aHandlerIsInterruptedAtItsTimeLimit() throws Exception {
        jobs.send(null, "a");
        jobs.work("g", 1, job -> new CountDownLatch(1).await(),
                new SubscribeOptions().attempts(2).delays(Duration.ZERO).timeLimit(Duration.ofMillis(200)).stopAtEnd(true));
        store.close();
        assertEquals(2, countLogged("the time limit passed"), logged.toString());
        assertTrue(countLogged("InterruptedException") > 0, logged.toString());
    }

    @Test
    void onlyAnotherThreadInterruptsTheHandlerOfADiscardedJob() throws Exception {
        jobs.send(null, "own");
        jobs.send(null, "other");
        List<String> interrupted = new CopyOnWriteArrayList<>();
        Callable<Long> discard = () -> jobs.discardJobs(new JobFilter().group("g").state(JobState.RUNNING));
        jobs.work("g", 1, job -> {
            try {
                if (job.valueText().equals("own")) {
                    discard.call();
                    // Longer than an interrupt takes.
                    Thread.sleep(1500);
                } else {
                    new Thread(new FutureTask<>(discard)).start();
                    new CountDownLatch(1).await();
                }
            } catch (InterruptedException e) {
                interrupted.add(job.valueText());
            }
        }, new SubscribeOptions().stopAtEnd(true));
        assertEquals(List.of("other"), interrupted);
    }

    @Test
    void aFailureAfterTheStopMakesNoDeadLetter() throws Exception {
        jobs.send(null, "a");
        try (CancelToken stop = new CancelToken()) {
            jobs.work("g", 1, job -> {
                stop.cancel();
                throw new IOException("the connection pool is closed");
            }, new SubscribeOptions().attempts(1), stop);
        }
        assertEquals(0, jobs.requeue("g"));
        assertEquals(1, jobs.discardJobs(new JobFilter().group("g").state(JobState.WAITING)));
    }

    @Test
    void theStopSparesALastAttemptThatHasATimeLimit() throws Exception {
        jobs.send(null, "a");
        try (CancelToken stop = new CancelToken()) {
            jobs.work("g", 1, job -> {
                stop.cancel();
                while (jobs.listJobs(new JobFilter().group("g"), null, 1).jobs().get(0).attempts() > 0) {
                    Thread.sleep(5);
                }
            }, new SubscribeOptions().attempts(1).timeLimit(Duration.ofHours(1)), stop);
        }
        assertEquals(List.of(), jobs.listJobs(new JobFilter().group("g"), null, 1).jobs());
    }

    @Test
    void hungHandlersAreReplacedUpToABound() throws Exception {
        for (int n = 0; n < 100; n++) {
            jobs.send(null, "v");
        }
        Semaphore released = new Semaphore(0);
        AtomicInteger started = new AtomicInteger();
        KlogException failure = assertThrows(KlogException.class, () -> jobs.work("g", 16, job -> {
            started.incrementAndGet();
            released.acquireUninterruptibly();
        }, new SubscribeOptions().attempts(1).timeLimit(Duration.ofMillis(200))));
        released.release(100);
        assertEquals(Status.TIMED_OUT, failure.status());
        assertTrue(failure.getMessage().contains("of jobs-0") && started.get() >= 32 && started.get() < 48, failure + ", " + started);
    }
}
