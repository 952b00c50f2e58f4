package io.klog;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;

/** Makes a second concurrent close wait for the first. */
final class CloseLock {
    private final ReentrantLock lock = new ReentrantLock();

    /** Runs a close after any other one. Returns its result, or false if the other one is still running at the deadline. */
    boolean run(Deadline deadline, BooleanSupplier close) {
        if (!acquire(deadline)) {
            return false;
        }
        try {
            return close.getAsBoolean();
        } finally {
            lock.unlock();
        }
    }

    private boolean acquire(Deadline deadline) {
        // The running close may be waiting for this thread to complete its futures.
        if (Tickets.isOwnThread()) {
            return lock.tryLock();
        }
        boolean interrupted = false;
        try {
            for (;;) {
                try {
                    long leftMs = deadline.leftMs();
                    return lock.tryLock(leftMs < 0 ? Long.MAX_VALUE : leftMs, TimeUnit.MILLISECONDS);
                } catch (InterruptedException later) {
                    interrupted = true;
                }
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }
}
