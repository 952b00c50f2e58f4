package io.klog;

import io.klog.errors.NotHeldException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.logging.Level;

/** The threads of one call of {@link Topic#work}. When one ends, all do. The calling thread supervises them. */
final class Workers {
    /** A chain of causes can be circular. */
    private static final int MAX_CAUSES = 16;
    /** A shorter time limit is enforced this late at most. */
    private static final long POLL_MS_MIN = 10;
    /** So many more handlers than there are workers may hang after their time limit. */
    private static final int EXTRA_HUNG_MAX = 16;

    private final String name;
    private final Subscription jobs;
    private final Topic.Handler handler;
    private final Signal cancel;
    private final CancelToken stop;
    /** 0 for none. */
    private final long timeLimitMs;
    private final ThreadFactory threads;
    /** One worker waits at a time, so that a record does not wake them all. */
    private final ReentrantLock turn = new ReentrantLock();
    private final AtomicReference<Throwable> failure = new AtomicReference<>();
    /** Without those that were replaced. Only the calling thread uses this and the next three. */
    private final List<Worker> workers = new ArrayList<>();
    private final List<Worker> hung = new ArrayList<>();
    private int started;
    private long checked = System.nanoTime();
    /** The library logs each failed attempt at a bounded rate. The first of each class is also logged with its stack trace. */
    private final Set<Class<?>> traced = ConcurrentHashMap.newKeySet();

    private final class Worker {
        final Thread thread = threads.newThread(() -> work(this));
        /** Its latest job, or null. */
        volatile RunningJob running;
        /** The job that has come with its last acknowledgement. Only its own thread uses it. */
        Message claimed;
    }

    Workers(String name, Subscription jobs, Topic.Handler handler, Signal cancel, CancelToken stop, SubscribeOptions options) {
        this.name = name;
        this.jobs = jobs;
        this.handler = handler;
        this.cancel = cancel;
        this.stop = stop;
        timeLimitMs = options.timeLimitMs;
        threads = options.threadFactory == null ? this::newThread : options.threadFactory;
    }

    private Thread newThread(Runnable work) {
        Thread thread = new Thread(work, name + "-" + started++);
        // A handler that hangs after its time limit must not keep the process alive.
        if (timeLimitMs > 0) {
            thread.setDaemon(true);
        }
        return thread;
    }

    /** In a {@link HandlerScope}, the token that is cancelled when its workers stop. Otherwise null. */
    static CancelToken currentStop() {
        Workers current = HandlerScope.currentWorkers();
        return current == null ? null : current.stop;
    }

    static boolean isCurrentStopping() {
        Workers current = HandlerScope.currentWorkers();
        return current != null && current.isStopping();
    }

    void run(int count) throws InterruptedException {
        StoreCall.checkInterrupt();
        CountDownLatch stopping = new CountDownLatch(1);
        stop.signal.add(stopping);
        cancel.add(stopping);
        try {
            for (int i = 0; i < count; i++) {
                startWorker();
            }
            boolean isStopped = false;
            while (!isStopped) {
                isStopped = stopping.await(supervise(count), TimeUnit.MILLISECONDS);
            }
        } finally {
            cancel.remove(stopping);
            stop.cancel();
            awaitWorkers(count);
        }
        if (failure.get() != null) {
            throw StoreCall.unchecked(failure.get());
        }
    }

    private void startWorker() {
        Worker worker = new Worker();
        if (worker.thread == null) {
            throw new IllegalStateException("the thread factory of " + name + " refused to create a thread");
        }
        worker.thread.start();
        workers.add(worker);
    }

    /** An interrupt does not end the wait, and stays set. */
    private void awaitWorkers(int count) {
        boolean interrupted = false;
        for (long waitMs = supervise(count); !workers.isEmpty(); waitMs = supervise(count)) {
            try {
                workers.get(0).thread.join(waitMs);
            } catch (InterruptedException later) {
                interrupted = true;
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Interrupts and replaces handlers. Returns the time until the next call, which is at least 1. */
    private long supervise(int count) {
        workers.removeIf(worker -> !worker.thread.isAlive());
        if (TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - checked) >= RunningJob.CHECK_MS) {
            forRunningJobs(RunningJob::check);
            checked = System.nanoTime();
        }
        if (timeLimitMs > 0 && isStopping()) {
            // A time limit must make no dead letter either.
            forRunningJobs(running -> running.job.spareAttempt(RunningJob.CHECK_MS));
        }
        if (timeLimitMs > 0) {
            forRunningJobs(running -> running.checkTimeLimit(timeLimitMs, isStopping()));
        }
        // A job that starts during the wait has at least this long.
        long waitMs = timeLimitMs == 0 ? RunningJob.CHECK_MS : Math.min(RunningJob.CHECK_MS, Math.max(timeLimitMs, POLL_MS_MIN));
        for (Worker worker : new ArrayList<>(workers)) {
            RunningJob running = worker.running;
            long leftMs = running == null ? waitMs : running.untilNextStepMs(timeLimitMs);
            if (leftMs > 0) {
                waitMs = Math.min(waitMs, leftMs);
            } else if (running.settle()) {
                replace(worker, running, count);
            }
        }
        return waitMs;
    }

    private void forRunningJobs(Consumer<RunningJob> call) {
        try {
            for (Worker worker : workers) {
                RunningJob running = worker.running;
                if (running != null) {
                    call.accept(running);
                }
            }
        } catch (KlogException | IllegalStateException unknown) {
            // Without an owner no replacement would get a job either. The next round asks again.
        }
    }

    /** Ends the work if too many handlers hang. Time limits can pass without end, but each revoked job has cost an operator a call. */
    private void replace(Worker worker, RunningJob running, int count) {
        workers.remove(worker);
        if (!running.isRevoked()) {
            hung.add(worker);
        }
        hung.removeIf(other -> !other.thread.isAlive());
        if (hung.size() - EXTRA_HUNG_MAX >= count) {
            failure.compareAndSet(null, Failure.of(Status.TIMED_OUT, "the work ends, because " + hung.size()
                    + " handlers have not returned after their time limit; the last runs the job at offset " + running.job.offset() + " of "
                    + jobs.topicName + "-" + running.job.partition()));
            stop.cancel();
        }
        if (!isStopping()) {
            startWorker();
        }
    }

    private boolean isStopping() {
        return stop.signal.hasEnded() || cancel.hasEnded();
    }

    private void work(Worker worker) {
        try {
            for (Message job = next(worker); job != null; job = next(worker)) {
                if (!runJob(worker, job)) {
                    return;
                }
            }
        } catch (RuntimeException | Error failed) {
            failure.compareAndSet(null, failed);
        }
        stop.cancel();
    }

    /** Returns false if the worker was replaced meanwhile. */
    private boolean runJob(Worker worker, Message job) {
        RunningJob running = new RunningJob(job);
        worker.running = running;
        RunningJob.CURRENT.set(running);
        HandlerScope scope = new HandlerScope(this, job.delivery);
        job.scope = scope;
        scope.enter();
        try {
            Throwable thrown = handle(job);
            if (!running.settle()) {
                return false;
            }
            if (!running.isRevoked()) {
                answer(worker, job, thrown);
            }
            return true;
        } finally {
            scope.end();
        }
    }

    private Message next(Worker worker) {
        Message claimed = worker.claimed;
        if (claimed != null) {
            worker.claimed = null;
            // An interrupt was meant for the previous job.
            Thread.interrupted();
            return claimed;
        }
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

    private void answer(Worker worker, Message job, Throwable thrown) {
        try {
            if (thrown == null && !isStopping()) {
                worker.claimed = jobs.ackAndReceive(job);
            } else if (thrown == null) {
                job.ack();
            } else if (isStopping() && (isFull(thrown) || isCancellation(thrown))) {
                job.postpone(Duration.ZERO);
            } else if (isFull(thrown)) {
                job.awaitSpace(describe(thrown));
            } else {
                Level first = thrown instanceof Error ? Level.SEVERE : Level.WARNING;
                job.store.logger.log(traced.add(thrown.getClass()) ? first : Level.FINE, "a handler failed: " + job, thrown);
                job.retry(describe(thrown));
            }
        } catch (NotHeldException ignored) {
            // The handler has answered, or the job is no longer its own.
        }
    }

    /** An exception whose message cannot be computed costs an attempt like any other. */
    static String describe(Throwable thrown) {
        try {
            return thrown.toString();
        } catch (RuntimeException | Error unprintable) {
            return thrown.getClass().getName();
        }
    }

    static boolean isFull(Throwable thrown) {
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
