package io.klog;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Lets the synced appends of virtual threads share the flushes of one log handle. The library's own group commit needs a platform
 * thread for each append. Here each thread appends to the page cache and parks, and one platform thread flushes for all.
 *
 * <p>An append joins a group only after its write, and a group takes no members once its flush has started. So that flush covers
 * every member. The monitor guards all fields that are not volatile, and no thread parks while it holds it.
 */
final class GroupCommit {
    private static final CallLane FLUSHERS = new CallLane(VirtualThreadCalls.WIDTH);

    /** The state that the logs of one manager share. */
    static final class OfManager {
        private final Set<GroupCommit> busy = ConcurrentHashMap.newKeySet();
        private final AtomicLong configChanges = new AtomicLong();
        private volatile boolean isClosed;

        /** Call this after an attempt to change a topic's configuration, even a failed one. */
        void noteConfigChange() {
            configChanges.incrementAndGet();
        }

        /**
         * Admits no more appends. Waits for the flushes of the admitted ones, which the library does not know as running calls. Returns
         * false if some are left at the deadline.
         */
        boolean close(Deadline deadline) {
            isClosed = true;
            busy.forEach(log -> log.close(deadline));
            return busy.isEmpty();
        }
    }

    /** The appends that one flush covers. */
    private static final class Group {
        /** Completes with the failure of the flush, or with null. */
        final CompletableFuture<Throwable> flushed = new CompletableFuture<>();
        int size;
    }

    private final OfManager manager;
    private final long log;
    /**
     * The {@link #configVersion} before the last successful synced append of the library. Such an append stores a pending topic
     * configuration before it writes, so that a failure leaves the log unchanged. A flush would store it too late for that.
     */
    private volatile long storedConfig = -1;
    /** The admitted appends that have neither failed nor been flushed. */
    private int admitted;
    /** Completes when no append is admitted any more. Null until the close. */
    private CompletableFuture<Void> drained;
    private Group next;
    private boolean isFlushing;

    GroupCommit(OfManager manager, long log) {
        this.manager = manager;
        this.log = log;
    }

    long configVersion() {
        return manager.configChanges.get();
    }

    /** Records a successful synced append of the library, which started at this {@link #configVersion}. */
    void noteLibrarySync(long configVersion) {
        storedConfig = configVersion;
    }

    /**
     * Returns false if the library must sync this append. Otherwise the caller must call {@link #awaitFlush} or {@link #withdraw}, and
     * must not park before: a close waits for it, and may hold the last carrier.
     */
    synchronized boolean admit() {
        if (drained != null || storedConfig != configVersion()) {
            return false;
        }
        if (admitted++ == 0) {
            manager.busy.add(this);
        }
        // Read after the add, so that a closing manager either is seen here or finds this log.
        if (manager.isClosed) {
            release(1);
            return false;
        }
        return true;
    }

    /** Ends an admitted append that has written nothing. */
    void withdraw() {
        release(1);
    }

    /** Parks until the caller's append is durable. An interrupt stays set. */
    void awaitFlush() {
        Group group;
        boolean startsFlush;
        synchronized (this) {
            if (next == null) {
                next = new Group();
            }
            group = next;
            group.size++;
            startsFlush = !isFlushing;
            isFlushing = true;
        }
        if (startsFlush) {
            FLUSHERS.execute(this::flushWhileNeeded);
        }
        Throwable failure = group.flushed.join();
        if (failure != null) {
            throw failure instanceof KlogException ? Failure.unsynced((KlogException) failure) : StoreCall.unchecked(failure);
        }
    }

    private void flushWhileNeeded() {
        for (Group group = takeNext(); group != null; group = takeNext()) {
            Throwable failure = null;
            try {
                Call.run((calls, frame) -> Library.directCalls().flush(log, -1, 0, frame.error()));
            } catch (RuntimeException | Error failed) {
                failure = failed;
            }
            release(group.size);
            group.flushed.complete(failure);
            // With more busy logs than threads, this one queues behind the others.
            if (FLUSHERS.enqueueIfBacklogged(this::flushWhileNeeded)) {
                return;
            }
        }
    }

    private synchronized Group takeNext() {
        Group group = next;
        next = null;
        isFlushing = group != null;
        return group;
    }

    private synchronized void release(int appends) {
        admitted -= appends;
        if (admitted == 0) {
            manager.busy.remove(this);
            if (drained != null) {
                drained.complete(null);
            }
        }
    }

    /** Admits no more appends, and waits for the flushes of the admitted ones, which need the handle. An interrupt stays set. */
    void close(Deadline deadline) {
        CompletableFuture<Void> done;
        synchronized (this) {
            if (drained == null) {
                drained = new CompletableFuture<>();
            }
            if (admitted == 0) {
                return;
            }
            done = drained;
        }
        deadline.await(done);
    }
}
