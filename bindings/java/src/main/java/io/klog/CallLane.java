package io.klog;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Semaphore;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * Runs the calls of one native function on a bounded number of platform threads. Each function has its own lane, so that a commit
 * or a close never queues behind the calls that wait for it.
 */
final class CallLane {
    /** The calls that run at once. So many sends can share a sync. */
    static final int WIDTH = 128;
    /**
     * A full lane that admits no call for this long is stalled, as by a hung owner. Further calls then use spare threads, because
     * they may be for another store, and because only a running call notices its timeout or an interrupt.
     */
    private static final long STALL_NANOS = TimeUnit.MILLISECONDS.toNanos(500);
    /** Shared by all lanes. The bound keeps a stalled disk from exhausting the threads of the process. */
    private static final Semaphore SPARE = new Semaphore(1024);
    private static final long IDLE_SECONDS = 10;
    private static final Executor THREADS = new ThreadPoolExecutor(0, Integer.MAX_VALUE, IDLE_SECONDS, TimeUnit.SECONDS,
            new SynchronousQueue<>(), CallLane::newThread);

    private final Semaphore places = new Semaphore(WIDTH, true);
    private volatile long lastAdmission = System.nanoTime();

    private static Thread newThread(Runnable task) {
        Thread thread = new Thread(task, "klog-blocking-call");
        thread.setDaemon(true);
        thread.setContextClassLoader(null);
        return thread;
    }

    /** Parks until the call has returned, because it uses the caller's memory. An interrupt stays set. */
    <T> T run(Supplier<T> call) {
        Semaphore admitted = admit();
        try {
            return start(call).join();
        } catch (CompletionException failed) {
            throw StoreCall.unchecked(failed.getCause());
        } finally {
            admitted.release();
        }
    }

    private static <T> CompletableFuture<T> start(Supplier<T> call) {
        try {
            return CompletableFuture.supplyAsync(call, THREADS);
        } catch (OutOfMemoryError noThread) {
            // Holding the carrier is better than failing a call such as a close.
            return CompletableFuture.completedFuture(call.get());
        }
    }

    /** Returns the semaphore that it has acquired. */
    private Semaphore admit() {
        boolean interrupted = false;
        try {
            for (long waitNanos = untilStall();;) {
                try {
                    if (places.tryAcquire(waitNanos, TimeUnit.NANOSECONDS)) {
                        lastAdmission = System.nanoTime();
                        return places;
                    }
                } catch (InterruptedException later) {
                    interrupted = true;
                    continue;
                }
                waitNanos = untilStall();
                if (waitNanos <= 0 && SPARE.tryAcquire()) {
                    return SPARE;
                }
                waitNanos = waitNanos > 0 ? waitNanos : STALL_NANOS;
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private long untilStall() {
        return lastAdmission + STALL_NANOS - System.nanoTime();
    }
}
