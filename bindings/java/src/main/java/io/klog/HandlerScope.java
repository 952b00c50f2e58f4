package io.klog;

/**
 * Marks the threads that act for a running job: its worker, the threads that the handler starts, and those in {@link
 * Message#handling}. Their writes may use the handlers' share of a full store, and stop waiting when the workers stop.
 *
 * <p>A scope ends with its job, because a thread that a handler happens to start, as in a pool, may later serve other callers.
 */
final class HandlerScope {
    private static final ThreadLocal<HandlerScope> CURRENT = new InheritableThreadLocal<>();

    /** Null after the job, in a receive loop and in a drain. */
    private volatile Workers workers;
    /** Null after the job. */
    private volatile byte[] delivery;

    HandlerScope(Workers workers, byte[] delivery) {
        this.workers = workers;
        this.delivery = delivery;
    }

    /** The klog_delivery of the job that this thread acts for, or null. */
    static byte[] currentDelivery() {
        HandlerScope scope = CURRENT.get();
        return scope == null ? null : scope.delivery;
    }

    /** Undoes {@link #enter}. */
    static void restore(HandlerScope previous) {
        CURRENT.set(previous);
    }

    /** The workers of the job that this thread acts for, or null. */
    static Workers currentWorkers() {
        HandlerScope scope = CURRENT.get();
        return scope == null ? null : scope.workers;
    }

    /** Makes this thread act for the job. Returns its previous scope, or null. */
    HandlerScope enter() {
        HandlerScope previous = CURRENT.get();
        CURRENT.set(this);
        return previous;
    }

    /** Runs a task in this scope, on a thread that also runs others. */
    void run(Runnable task) {
        HandlerScope previous = enter();
        try {
            task.run();
        } finally {
            restore(previous);
        }
    }

    void end() {
        workers = null;
        delivery = null;
    }
}
