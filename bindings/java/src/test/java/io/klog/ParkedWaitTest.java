package io.klog;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import org.junit.jupiter.api.AfterEach;

/** The waits of threads that must park, as virtual threads must. A pool with one worker runs them all only if they do. */
class ParkedWaitTest extends WaitTest {
    private final ForkJoinPool pool = new ForkJoinPool(1);

    @AfterEach
    void stopPool() {
        pool.shutdownNow();
    }

    @Override
    Thread start(Runnable task) {
        CompletableFuture<Thread> worker = new CompletableFuture<>();
        pool.execute(() -> {
            worker.complete(Thread.currentThread());
            task.run();
        });
        return worker.join();
    }

    @Override
    boolean isWaiting(Thread thread) {
        return thread.getState() == Thread.State.WAITING;
    }

    @Override
    int expectedWaiterThreads() {
        return 1;
    }
}
