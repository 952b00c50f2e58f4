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
import java.util.function.Supplier;

/**
 * Runs the calls of one native function on a bounded number of platform threads. Each function has its own lane, so that a commit
 * or a close never queues behind the calls that wait for it.
 */
final class CallLane {
    /**
     * A full lane is stalled, as by a hung owner, if for this long no call has returned in less than this time. Further calls then
     * use spare threads, because they may be for another store. A lane that is merely busy fails no call.
     */
    private static final long STALL_NANOS = TimeUnit.MILLISECONDS.toNanos(500);
    private static final long WATCH_NANOS = TimeUnit.MILLISECONDS.toNanos(20);
    /** Shared by all lanes. The bound keeps a stalled disk from exhausting the threads of the process. */
    static final int SPARE_THREADS = 1024;
    private static final Semaphore SPARE = new Semaphore(SPARE_THREADS);
    private static final long IDLE_SECONDS = 10;
    private static final Executor THREADS = new ThreadPoolExecutor(0, Integer.MAX_VALUE, IDLE_SECONDS, TimeUnit.SECONDS,
            new SynchronousQueue<>(), CallLane::newThread);

    private final int width;
    /** A monitor, because a ReentrantLock may wake only a thread that gets no carrier, while pinned threads wait behind it. */
    private final Object lock = new Object();
    /** It is empty unless the lane is full. The lock guards this and the following fields. */
    private final Queue<Task> queue = new ArrayDeque<>();
    private int running;
    private long lastProgress;
    /** Whether a thread is watching the queue for a stall. That costs less than a timer for each queued call. */
    private boolean isWatched;

    private static final class Task {
        final CompletableFuture<Object> result = new CompletableFuture<>();
        private final Supplier<?> call;
        /** Null if the function takes no klog_call. */
        private final CallLimit limit;

        Task(Supplier<?> call, CallLimit limit) {
            this.call = call;
            this.limit = limit;
        }

        Task(Runnable work) {
            this(() -> {
                work.run();
                return null;
            }, null);
        }

        void run() {
            try {
                if (limit != null) {
                    limit.deductWait();
                }
                result.complete(call.get());
            } catch (RuntimeException | Error failure) {
                result.completeExceptionally(failure);
            }
        }

        /** Fails a queued call that is cancelled or has timed out. Returns whether it has. */
        boolean withdraw() {
            return limit != null && limit.isReached() && result.complete(limit.fail());
        }
    }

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
            // Where a monitor pins, this one keeps a virtual thread on its carrier while it waits for the pool's ReentrantLock.
            synchronized (work) {
                THREADS.execute(work);
            }
            return true;
        } catch (OutOfMemoryError noThread) {
            return false;
        }
    }

    /** Parks until the call has returned or is withdrawn, because it uses the caller's memory. An interrupt stays set. */
    @SuppressWarnings("unchecked") // A call with a limit returns a status, as its withdrawal does.
    <T> T run(Supplier<T> call, CallLimit limit) {
        Task task = new Task(call, limit);
        submit(task);
        try {
            return (T) task.result.join();
        } catch (CompletionException failed) {
            throw StoreCall.unchecked(failed.getCause());
        }
    }

    /** Starts work that reports its own outcome, and does not wait for it. */
    void execute(Runnable work) {
        submit(new Task(work));
    }

    /** As {@link #execute}, but only if other calls are queued. Returns whether they are. */
    boolean enqueueIfBacklogged(Runnable work) {
        synchronized (lock) {
            return !queue.isEmpty() && queue.add(new Task(work));
        }
    }

    private void submit(Task task) {
        synchronized (lock) {
            if (running == width) {
                queue.add(task);
                isWatched = isWatched || start(this::watch);
                return;
            }
            running++;
            lastProgress = System.nanoTime();
        }
        if (!start(() -> drain(task))) {
            // Holding the carrier is better than failing a call such as a close.
            drain(task);
        }
    }

    /** A thread continues with the queued calls, which saves waking another. */
    private void drain(Task first) {
        for (Task task = first; task != null;) {
            long started = System.nanoTime();
            task.run();
            task = nextOrLeave(started);
        }
    }

    private Task nextOrLeave(long previousStarted) {
        synchronized (lock) {
            if (queue.isEmpty()) {
                running--;
            }
            long now = System.nanoTime();
            if (now - previousStarted < STALL_NANOS) {
                lastProgress = now;
            }
            return queue.poll();
        }
    }

    private void watch() {
        do {
            LockSupport.parkNanos(WATCH_NANOS);
        } while (relieveStall());
    }

    /** Withdraws the queued calls of a stalled lane, or moves them to spare threads. Returns false, ending the watch, if none is left. */
    private boolean relieveStall() {
        synchronized (lock) {
            if (System.nanoTime() - lastProgress >= STALL_NANOS) {
                // One rotation takes linear time and keeps the order.
                for (int left = queue.size(); left > 0; left--) {
                    Task task = queue.remove();
                    if (!task.withdraw()) {
                        queue.add(task);
                    }
                }
                while (!queue.isEmpty() && startSpare(queue.peek())) {
                    queue.remove();
                }
            }
            isWatched = !queue.isEmpty();
            return isWatched;
        }
    }

    private static boolean startSpare(Task task) {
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
