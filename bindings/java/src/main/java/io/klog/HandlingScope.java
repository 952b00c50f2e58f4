package io.klog;

/** The result of {@link Message#handling}. Scopes may nest. Close each on the thread that opened it, the innermost first. */
public final class HandlingScope implements AutoCloseable {
    private final Thread thread = Thread.currentThread();
    /** Null for a job of Topic.work, whose worker ends its scope. */
    private final HandlerScope owned;
    private final HandlerScope previous;
    private boolean isClosed;

    HandlingScope(Message message) {
        HandlerScope ofWork = message.scope;
        owned = ofWork == null ? new HandlerScope(HandlerScope.currentWorkers(), message.delivery) : null;
        previous = (ofWork == null ? owned : ofWork).enter();
    }

    /**
     * Ends the mark. It does not answer the record. Closing twice does nothing.
     *
     * @throws IllegalStateException if another thread opened this scope
     */
    @Override
    public void close() {
        if (Thread.currentThread() != thread) {
            throw new IllegalStateException("a HandlingScope must be closed by the thread that opened it: " + thread);
        }
        if (!isClosed) {
            isClosed = true;
            HandlerScope.restore(previous);
            if (owned != null) {
                owned.end();
            }
        }
    }
}
