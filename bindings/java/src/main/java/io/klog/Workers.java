package io.klog;

import io.klog.errors.NotHeldException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;
import java.util.logging.Level;

/** The threads of one call of {@link Topic#work}. When one ends, all do. */
final class Workers {
    /** On a worker's thread, the token that is cancelled when its workers stop. */
    static final ThreadLocal<CancelToken> STOP = new ThreadLocal<>();
    private static final Duration FULL_STORE_DELAY = Duration.ofMillis(100);
    /** A chain of causes can be circular. */
    private static final int MAX_CAUSES = 16;

    private final Subscription jobs;
    private final Topic.Handler handler;
    private final Signal cancel;
    private final CancelToken stop;
    /** One worker waits at a time, so that a record does not wake them all. */
    private final ReentrantLock turn = new ReentrantLock();
    private final AtomicReference<Throwable> failure = new AtomicReference<>();

    Workers(Subscription jobs, Topic.Handler handler, Signal cancel, CancelToken stop) {
        this.jobs = jobs;
        this.handler = handler;
        this.cancel = cancel;
        this.stop = stop;
    }

    void run(String name, int count) throws InterruptedException {
        StoreCall.checkInterrupt();
        List<Thread> threads = new ArrayList<>();
        CountDownLatch stopping = new CountDownLatch(1);
        stop.signal.add(stopping);
        cancel.add(stopping);
        try {
            for (int i = 0; i < count; i++) {
                threads.add(new Thread(this::work, name + "-" + i));
                threads.get(i).start();
            }
            stopping.await();
        } finally {
            cancel.remove(stopping);
            stop.cancel();
            threads.forEach(thread -> StoreCall.join(thread, () -> { }));
        }
        if (failure.get() != null) {
            throw StoreCall.unchecked(failure.get());
        }
    }

    private boolean isStopping() {
        return stop.signal.hasEnded() || cancel.hasEnded();
    }

    private void work() {
        STOP.set(stop);
        try {
            for (Message job = next(); job != null; job = next()) {
                answer(job, handle(job));
            }
        } catch (RuntimeException | Error failed) {
            failure.compareAndSet(null, failed);
        } finally {
            stop.cancel();
        }
    }

    private Message next() {
        turn.lock();
        try {
            while (!isStopping()) {
                try {
                    return jobs.receive(Deadline.in(null), stop);
                } catch (InterruptedException ignored) {
                    // It was meant for the previous job.
                }
            }
            return null;
        } finally {
            turn.unlock();
        }
    }

    /** Returns what the handler threw, or null. */
    private Throwable handle(Message job) {
        try {
            handler.handle(job);
            return null;
        } catch (Throwable thrown) {
            Warnings.log(thrown instanceof Error ? Level.SEVERE : Level.FINE, "a handler failed: " + job, thrown);
            return thrown;
        }
    }

    private void answer(Message job, Throwable thrown) {
        try {
            if (thrown == null) {
                job.ack();
            } else if (isStopping() && (isFull(thrown) || hasCause(thrown, Status.CANCELLED) || thrown instanceof InterruptedException)) {
                job.postpone(Duration.ZERO);
            } else if (isFull(thrown)) {
                job.postpone(FULL_STORE_DELAY);
            } else {
                job.retry(thrown.toString());
            }
        } catch (NotHeldException ignored) {
            // The handler has answered, or its time limit has passed.
        }
    }

    private static boolean isFull(Throwable thrown) {
        return hasCause(thrown, Status.LOG_FULL) || hasCause(thrown, Status.NO_SPACE);
    }

    private static boolean hasCause(Throwable thrown, Status status) {
        Throwable cause = thrown;
        for (int i = 0; cause != null && i < MAX_CAUSES; i++, cause = cause.getCause()) {
            if (cause instanceof KlogException && ((KlogException) cause).status() == status) {
                return true;
            }
        }
        return false;
    }
}
