package io.klog;

import io.klog.errors.NotHeldException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Predicate;
import java.util.logging.Level;

/** The threads of one call of {@link Topic#work}. When one ends, all do. */
final class Workers {
    /** On a worker's thread, the token that is cancelled when its workers stop. */
    static final ThreadLocal<CancelToken> STOP = new ThreadLocal<>();
    private static final Duration FULL_STORE_DELAY = Duration.ofMillis(100);
    /** A chain of causes can be circular. */
    private static final int MAX_CAUSES = 16;
    /** How long after its time limit a handler counts as hung. */
    private static final long HUNG_AFTER_MS = 1000;
    /** So many more handlers than there are workers may hang. */
    private static final int EXTRA_HUNG_MAX = 16;

    private final Subscription jobs;
    private final Topic.Handler handler;
    private final Signal cancel;
    private final CancelToken stop;
    /** 0 for none. */
    private final long timeLimitMs;
    /** One worker waits at a time, so that a record does not wake them all. */
    private final ReentrantLock turn = new ReentrantLock();
    private final AtomicReference<Throwable> failure = new AtomicReference<>();
    private final Set<Runner> hung = ConcurrentHashMap.newKeySet();
    /** The library logs each failed attempt at a bounded rate. The first of each class is also logged with its stack trace. */
    private final Set<Class<?>> traced = ConcurrentHashMap.newKeySet();

    Workers(Subscription jobs, Topic.Handler handler, Signal cancel, CancelToken stop, long timeLimitMs) {
        this.jobs = jobs;
        this.handler = handler;
        this.cancel = cancel;
        this.stop = stop;
        this.timeLimitMs = timeLimitMs;
    }

    void run(String name, int count) throws InterruptedException {
        StoreCall.checkInterrupt();
        List<Thread> threads = new ArrayList<>();
        CountDownLatch stopping = new CountDownLatch(1);
        stop.signal.add(stopping);
        cancel.add(stopping);
        try {
            for (int i = 0; i < count; i++) {
                threads.add(new Thread(() -> work(count), name + "-" + i));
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

    private void work(int count) {
        STOP.set(stop);
        try {
            if (timeLimitMs > 0) {
                workWithTimeLimit(count);
            } else {
                for (Message job = next(); job != null; job = next()) {
                    answer(job, handle(job));
                }
            }
        } catch (RuntimeException | Error failed) {
            failure.compareAndSet(null, failed);
        } finally {
            stop.cancel();
        }
    }

    private void workWithTimeLimit(int count) {
        Runner runner = new Runner(() -> STOP.set(stop));
        try {
            for (Message job = next(); job != null; job = next()) {
                Message own = job;
                Runner.Run run = runner.start(() -> handle(own));
                if (run.await(timeLimitMs) || run.interrupt().await(HUNG_AFTER_MS)) {
                    answer(job, run.thrown());
                } else {
                    abandon(runner, job, count);
                    runner = new Runner(() -> STOP.set(stop));
                }
            }
        } finally {
            runner.close();
        }
    }

    /** Throws if too many handlers hang. */
    private void abandon(Runner runner, Message job, int count) {
        runner.close();
        hung.add(runner);
        hung.removeIf(Runner::hasEnded);
        if (hung.size() - EXTRA_HUNG_MAX >= count) {
            throw Failure.retriable(Status.TIMED_OUT, "the work ends, because " + hung.size()
                    + " handlers have not returned after their time limit; the last runs the job at offset " + job.offset() + " of "
                    + jobs.topicName + "-" + job.partition());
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
            return thrown;
        }
    }

    private void answer(Message job, Throwable thrown) {
        try {
            if (thrown == null) {
                job.ack();
            } else if (isStopping() && (isFull(thrown) || isCancellation(thrown))) {
                job.postpone(Duration.ZERO);
            } else if (isFull(thrown)) {
                job.postpone(FULL_STORE_DELAY);
            } else {
                Level first = thrown instanceof Error ? Level.SEVERE : Level.WARNING;
                Warnings.log(traced.add(thrown.getClass()) ? first : Level.FINE, "a handler failed: " + job, thrown);
                job.retry(thrown.toString());
            }
        } catch (NotHeldException ignored) {
            // The handler has answered, or its time limit has passed.
        }
    }

    private static boolean isFull(Throwable thrown) {
        return hasCause(thrown, Status.LOG_FULL) || hasCause(thrown, Status.NO_SPACE);
    }

    private static boolean isCancellation(Throwable thrown) {
        return hasCause(thrown, Status.CANCELLED) || hasCause(thrown, cause -> cause instanceof InterruptedException);
    }

    private static boolean hasCause(Throwable thrown, Status status) {
        return hasCause(thrown, cause -> cause instanceof KlogException && ((KlogException) cause).status() == status);
    }

    private static boolean hasCause(Throwable thrown, Predicate<Throwable> matches) {
        Throwable cause = thrown;
        for (int i = 0; cause != null && i < MAX_CAUSES; i++, cause = cause.getCause()) {
            if (matches.test(cause)) {
                return true;
            }
        }
        return false;
    }
}
