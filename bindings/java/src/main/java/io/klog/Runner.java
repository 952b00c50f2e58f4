package io.klog;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/** A thread that runs the handler for one worker, which can thus leave it at a time limit. */
final class Runner {
    private final ExecutorService executor;

    /** One run of the handler. */
    static final class Run {
        private final CountDownLatch ended = new CountDownLatch(1);
        private Future<?> task;
        private volatile Throwable thrown;

        /** Returns whether the handler has ended. Nothing interrupts a worker on purpose. */
        boolean await(long timeoutMs) {
            long start = System.nanoTime();
            for (;;) {
                try {
                    return ended.await(timeoutMs - TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - start), TimeUnit.MILLISECONDS);
                } catch (InterruptedException ignored) {
                    // The time limit still holds.
                }
            }
        }

        Run interrupt() {
            task.cancel(true);
            return this;
        }

        /** What the handler threw, or null. */
        Throwable thrown() {
            return thrown;
        }
    }

    /** The thread is a daemon, so that a hung handler does not keep the process alive. It first runs prepare. */
    Runner(Runnable prepare) {
        String name = Thread.currentThread().getName() + "-handler";
        executor = Executors.newSingleThreadExecutor(loop -> {
            Thread thread = new Thread(() -> {
                prepare.run();
                loop.run();
            }, name);
            thread.setDaemon(true);
            return thread;
        });
    }

    /** The handler returns what it has caught, or null. */
    Run start(Supplier<Throwable> handler) {
        Run run = new Run();
        run.task = executor.submit(() -> {
            run.thrown = handler.get();
            run.ended.countDown();
        });
        return run;
    }

    /** Lets the thread end after its job. */
    void close() {
        executor.shutdown();
    }

    boolean hasEnded() {
        return executor.isTerminated();
    }
}
