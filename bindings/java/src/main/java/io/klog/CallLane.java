package io.klog;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Semaphore;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;

/**
 * Runs the calls of one native function on a bounded number of platform threads. Each function has its own lane, so that a commit
 * or a close never queues behind the calls that wait for it.
 */
final class CallLane {
    /**
     * A full lane that admits no call for this long is stalled, as by a hung owner. Further calls then use spare threads, because
     * they may be for another store, and because only a running call notices its timeout or an interrupt.
     */
    private static final long STALL_NANOS = TimeUnit.MILLISECONDS.toNanos(500);
    private static final long WATCH_NANOS = TimeUnit.MILLISECONDS.toNanos(20);
    /** Shared by all lanes. The bound keeps a stalled disk from exhausting the threads of the process. */
    private static final Semaphore SPARE = new Semaphore(1024);
    private static final long IDLE_SECONDS = 10;
    private static final Executor THREADS = new ThreadPoolExecutor(0, Integer.MAX_VALUE, IDLE_SECONDS, TimeUnit.SECONDS,
            new SynchronousQueue<>(), CallLane::newThread);

    private final int width;
    private final ReentrantLock lock = new ReentrantLock();
    /** It is empty unless the lane is full. The lock guards this and the following fields. */
    private final Queue<Runnable> queue = new ArrayDeque<>();
    private int running;
    private long lastAdmission;
    /** Whether a thread is watching the queue for a stall. That costs less than a timer for each queued call. */
    private boolean isWatched;

    /** The width is the number of calls that run at once. */
    CallLane(int width) {
        this.width = width;
    }

    private static Thread newThread(Runnable task) {
        Thread thread = new Thread(task, "klog-blocking-call");
        thread.setDaemon(true);
        thread.setContextClassLoader(null);
        return thread;
    }

    /** Returns false if the process cannot create another thread. */
    private static boolean start(Runnable work) {
        try {
            THREADS.execute(work);
            return true;
        } catch (OutOfMemoryError noThread) {
            return false;
        }
    }

    /** Parks until the call has returned, because it uses the caller's memory. An interrupt stays set. */
    <T> T run(Supplier<T> call) {
        try {
            return CompletableFuture.supplyAsync(call, this::submit).join();
        } catch (CompletionException failed) {
            throw StoreCall.unchecked(failed.getCause());
        }
    }

    private void submit(Runnable task) {
        lock.lock();
        try {
            if (running == width) {
                queue.add(task);
                isWatched = isWatched || start(this::watch);
                return;
            }
            running++;
            lastAdmission = System.nanoTime();
        } finally {
            lock.unlock();
        }
        if (!start(() -> drain(task))) {
            // Holding the carrier is better than failing a call such as a close.
            drain(task);
        }
    }

    /** A thread continues with the queued calls, which saves waking another. */
    private void drain(Runnable first) {
        for (Runnable task = first; task != null; task = nextOrLeave()) {
            task.run();
        }
    }

    private Runnable nextOrLeave() {
        lock.lock();
        try {
            if (queue.isEmpty()) {
                running--;
            }
            lastAdmission = System.nanoTime();
            return queue.poll();
        } finally {
            lock.unlock();
        }
    }

    private void watch() {
        do {
            LockSupport.parkNanos(WATCH_NANOS);
        } while (relieveStall());
    }

    /** Moves the queued calls of a stalled lane to spare threads. Returns false, and ends the watch, if none is left. */
    private boolean relieveStall() {
        lock.lock();
        try {
            boolean isStalled = System.nanoTime() - lastAdmission >= STALL_NANOS;
            while (isStalled && !queue.isEmpty() && startSpare(queue.peek())) {
                queue.remove();
            }
            isWatched = !queue.isEmpty();
            return isWatched;
        } finally {
            lock.unlock();
        }
    }

    private static boolean startSpare(Runnable task) {
        if (!SPARE.tryAcquire()) {
            return false;
        }
        boolean isStarted = start(() -> {
            task.run();
            SPARE.release();
        });
        if (!isStarted) {
            SPARE.release();
        }
        return isStarted;
    }
}
