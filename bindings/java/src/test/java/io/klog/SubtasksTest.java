package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.LogFullException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The threads of work, and those that act for its handlers. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class SubtasksTest {
    static final byte[] BLOCK = new byte[16_000];
    /** More than a full queue leaves to a handler. */
    static final byte[] TOO_MUCH = new byte[500_000];

    private final ExecutorService pool = Executors.newSingleThreadExecutor();
    private final SubscribeOptions toEnd = new SubscribeOptions().stopAtEnd(true).attempts(1);
    private Store store;
    private Topic jobs;

    @BeforeEach
    void open(@TempDir Path dir) throws Exception {
        store = Store.open(dir);
        jobs = store.topic("jobs", TopicKind.QUEUE);
        jobs.send(null, "a");
    }

    @AfterEach
    void close() {
        pool.shutdown();
        store.close();
    }

    /** A queue that its group "slow" keeps full. */
    static Topic fullQueue(Store store) {
        Topic full = store.topic("full", TopicKind.QUEUE, new TopicOptions().maxBytes(1 << 20).groups("slow"));
        assertThrows(LogFullException.class, () -> {
            for (int n = 0; n < 100; n++) {
                full.send(null, BLOCK, Duration.ZERO);
            }
        });
        return full;
    }

    private static <T> T call(Executor executor, Callable<T> call) throws Exception {
        FutureTask<T> task = new FutureTask<>(call);
        executor.execute(task);
        return task.get();
    }

    private Executor subtasks(Message job, boolean pooled) {
        return pooled ? job.executor(pool) : task -> new Thread(task).start();
    }

    private void assertThePoolIsNoHandler(Topic full) {
        assertEquals(LogFullException.class, assertThrows(ExecutionException.class,
                () -> call(pool, () -> full.send(null, BLOCK, Duration.ZERO))).getCause().getClass());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aSubtaskMayUseSpaceThatAFullQueueLeaves(boolean pooled) throws Exception {
        Topic full = fullQueue(store);
        assertThePoolIsNoHandler(full);
        jobs.work("g", 1, job -> {
            call(subtasks(job, pooled), () -> full.send(null, BLOCK, Duration.ofSeconds(30)));
            assertThePoolIsNoHandler(full);
        }, toEnd);
        assertEquals(0, jobs.requeue("g"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void theStopEndsTheWaitOfASubtask(boolean pooled) throws Exception {
        Topic full = fullQueue(store);
        call(pool, () -> null);
        try (CancelToken stop = new CancelToken()) {
            jobs.work("g", 1, job -> call(subtasks(job, pooled), () -> {
                TablesTest.onceWaiting(Thread.currentThread(), stop::cancel);
                return full.send(null, TOO_MUCH);
            }), toEnd, stop);
        }
        assertEquals(0, jobs.listJobs(new JobFilter().group("g"), null, 1).jobs().get(0).attempts());
    }

    @Test
    void aThreadThatOutlivesItsJobIsNoHandler() throws Exception {
        Topic full = fullQueue(store);
        jobs.work("g", 1, job -> call(pool, () -> null), toEnd);
        assertThePoolIsNoHandler(full);
    }

    @Test
    void aSendThatOutlivesItsJobKeepsWaiting() throws Exception {
        Topic full = fullQueue(store);
        FutureTask<?> send = new FutureTask<>(() -> full.send(null, TOO_MUCH));
        Thread sender = call(pool, Thread::currentThread);
        jobs.work("g", 1, job -> {
            job.executor(pool).execute(send);
            TablesTest.onceWaiting(sender, () -> { }).get();
        }, toEnd);
        assertThrows(TimeoutException.class, () -> send.get(200, TimeUnit.MILLISECONDS));
        full.work("slow", 1, job -> { }, toEnd);
        send.get();
    }

    @Test
    void onlyAJobOfWorkHasAnExecutor() throws Exception {
        try (Subscription from = jobs.subscribe(null)) {
            Message message = from.receive();
            assertThrows(IllegalStateException.class, () -> message.executor(pool));
        }
    }

    @Test
    void aFactoryCreatesTheWorkers() throws Exception {
        assertThrows(IllegalStateException.class, () -> jobs.work("g", 2, job -> { }, toEnd.threadFactory(task -> null)));
        List<String> names = new CopyOnWriteArrayList<>();
        jobs.work("g", 2, job -> names.add(Thread.currentThread().getName()), toEnd.threadFactory(task -> new Thread(task, "mine")));
        assertEquals(List.of("mine"), names);
    }
}
