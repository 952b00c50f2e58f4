package io.klog;

import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/**
 * A job while its handler runs. It is <i>revoked</i> if an operator retries or discards it meanwhile. It is <i>overdue</i> once it has
 * run for its time limit by this process's clock. Only the owner decides that the limit has passed, because it may have stalled.
 */
final class RunningJob {
    /** Set only in a handler. */
    static final ThreadLocal<RunningJob> CURRENT = new ThreadLocal<>();
    /** How often the jobs that have run for this long are checked. */
    static final long CHECK_MS = 500;
    /** How often the overdue ones are. */
    private static final long OVERDUE_CHECK_MS = 50;
    /** How long a handler may run after its interrupt before its worker is replaced. */
    private static final long HUNG_AFTER_MS = 1000;

    final Message job;
    private final Thread thread = Thread.currentThread();
    private final long started = System.nanoTime();
    /** The age of the job at its interrupt, or -1. This object's lock guards it and the following fields. */
    private long interruptedMs = -1;
    private boolean isRevoked;
    private boolean isSettled;
    /** The handler's running changes of jobs, and those that have revoked this one. */
    private int ownChanges;

    RunningJob(Message job) {
        this.job = job;
    }

    /** Runs a retry or a discard. A handler that revokes its own job in this way is not interrupted. */
    static long sparingOwnJob(LongSupplier change) {
        RunningJob running = CURRENT.get();
        if (running == null) {
            return change.getAsLong();
        }
        running.addOwnChanges(1);
        try {
            return change.getAsLong();
        } finally {
            running.endOwnChange();
        }
    }

    private synchronized void addOwnChanges(int count) {
        ownChanges += count;
    }

    private void endOwnChange() {
        try {
            addOwnChanges(job.isRevoked(CHECK_MS) ? 0 : -1);
        } catch (KlogException unknown) {
            // The job stays spared.
        }
    }

    private long ageMs() {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - started);
    }

    /** Returns true to the first caller: the worker when the handler has returned, or whoever replaces it. No interrupt follows. */
    synchronized boolean settle() {
        boolean isFirst = !isSettled;
        isSettled = true;
        return isFirst;
    }

    synchronized boolean isRevoked() {
        return isRevoked;
    }

    private synchronized boolean isUndisturbed() {
        return !isSettled && interruptedMs < 0;
    }

    /** Interrupts the handler if its job was revoked. Throws if the owner does not answer. */
    void check() {
        if (isUndisturbed() && ageMs() >= CHECK_MS && job.isRevoked(CHECK_MS)) {
            synchronized (this) {
                if (isUndisturbed() && ownChanges == 0) {
                    isRevoked = true;
                    interrupt();
                }
            }
        }
    }

    /** Interrupts the handler if its time limit has passed. Throws if the owner does not answer, for which a stop does not wait. */
    void checkTimeLimit(long timeLimitMs, boolean isStopping) {
        if (isUndisturbed() && ageMs() >= timeLimitMs && (isStopping || job.hasEnded(CHECK_MS))) {
            synchronized (this) {
                if (isUndisturbed()) {
                    interrupt();
                }
            }
        }
    }

    private void interrupt() {
        interruptedMs = ageMs();
        thread.interrupt();
    }

    /** Returns the time until the next step, or 0 if the handler is hung. A time limit of 0 means none. */
    synchronized long untilNextStepMs(long timeLimitMs) {
        if (isUndisturbed()) {
            long leftMs = timeLimitMs == 0 ? Long.MAX_VALUE : timeLimitMs - ageMs();
            return leftMs > 0 ? leftMs : OVERDUE_CHECK_MS;
        }
        return isSettled ? Long.MAX_VALUE : Math.max(0, interruptedMs + HUNG_AFTER_MS - ageMs());
    }
}
