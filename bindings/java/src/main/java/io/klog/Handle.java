package io.klog;

import java.lang.ref.PhantomReference;
import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.LongConsumer;
import java.util.logging.Level;

/**
 * A handle of the library, which a Java object owns. It is closed once: by its owner, with its parent, or after a collection.
 *
 * <p>An owner that is garbage collected while open is counted, and the first one is logged. Its handle is closed only if it is
 * {@link #reclaimable}. Java 8 has no java.lang.ref.Cleaner, so this class has its own thread, which runs while any handle is open.
 */
final class Handle extends PhantomReference<Object> {
    private static final ReferenceQueue<Object> COLLECTED = new ReferenceQueue<>();
    /** A phantom reference must be reachable to be enqueued. The class's monitor guards this set and {@link #cleaner}. */
    private static final Set<Handle> OPEN = new HashSet<>();
    private static final AtomicLong LEAKED = new AtomicLong();
    private static final AtomicLong LEAKED_WITHOUT_PARENT = new AtomicLong();
    private static Thread cleaner;

    final long id;
    private final String what;
    private final Children parent;
    private final LongConsumer closer;
    private final AtomicBoolean closed = new AtomicBoolean();
    /** With klog.debug, where it was opened. */
    private final Throwable opened;
    private volatile Runnable whenCollected;

    /** The handles that end with a manager. */
    static final class Children {
        private final Set<Handle> open = ConcurrentHashMap.newKeySet();
        private volatile boolean over;

        /** Closes those that are open, and what is opened later at once. */
        void close() {
            over = true;
            for (Handle child : open) {
                child.close();
            }
        }
    }

    /** The parent may be null. The closer is called once, with the id, and must not refer to the owner. */
    Handle(Object owner, long id, Children parent, LongConsumer closer) {
        super(owner, COLLECTED);
        this.id = id;
        this.what = owner.getClass().getSimpleName();
        this.parent = parent;
        this.closer = closer;
        opened = Klog.DEBUG ? new Throwable(what + " was opened here") : null;
        // Threads that open handles help the cleaner, so that they cannot outpace it.
        for (Reference<?> next = COLLECTED.poll(); next != null; next = COLLECTED.poll()) {
            ((Handle) next).collected();
        }
        register(this);
        if (parent != null) {
            parent.open.add(this);
            if (parent.over) {
                close();
            }
        }
        Reachability.fence(owner);
    }

    /**
     * Creates a handle that is also closed when its owner is collected. The closer must only release resources. The owner must stay
     * reachable during each call that uses the id: see {@link Frame#keep}.
     */
    static Handle reclaimable(Object owner, long id, Children parent, LongConsumer closer) {
        Handle handle = new Handle(owner, id, parent, closer);
        handle.whenCollected(handle::close);
        Reachability.fence(owner);
        return handle;
    }

    /** Replaces the action for the case that the owner is collected while open. It may be null, and must not refer to the owner. */
    void whenCollected(Runnable action) {
        whenCollected = action;
    }

    boolean isClosed() {
        return closed.get();
    }

    /** False if it was closed before. */
    boolean close() {
        if (!closed.compareAndSet(false, true)) {
            return false;
        }
        clear();
        unregister(this);
        if (parent != null) {
            parent.open.remove(this);
        }
        closer.accept(id);
        return true;
    }

    private void collected() {
        if (!unregister(this)) {
            return;
        }
        if (parent == null) {
            LEAKED_WITHOUT_PARENT.incrementAndGet();
        }
        if (LEAKED.incrementAndGet() == 1) {
            Loggers.of(null).log(Level.WARNING, "a " + what + " was not closed before it was collected; "
                    + (opened == null ? "-Dklog.debug=true tells where it was opened; " : "")
                    + "further ones are only counted (Klog.leaks())", opened);
        }
        if (whenCollected != null) {
            whenCollected.run();
        }
    }

    private static synchronized void register(Handle handle) {
        OPEN.add(handle);
        if (cleaner == null || !cleaner.isAlive()) {
            try {
                cleaner = new Thread(Handle::clean, "klog-cleaner");
                cleaner.setDaemon(true);
                cleaner.setContextClassLoader(null);
                cleaner.start();
            } catch (RuntimeException | OutOfMemoryError noThread) {
                // The next handle tries again.
                cleaner = null;
            }
        }
    }

    /** Returns false if the handle was not registered. */
    private static synchronized boolean unregister(Handle handle) {
        boolean wasOpen = OPEN.remove(handle);
        if (OPEN.isEmpty()) {
            // Wakes the cleaner, so that it ends and does not keep the class loader.
            handle.enqueue();
        }
        return wasOpen;
    }

    private static void clean() {
        try {
            while (!retireIfIdle()) {
                ((Handle) COLLECTED.remove()).collected();
            }
        } catch (InterruptedException stopped) {
            // The next handle starts another cleaner.
            Thread.currentThread().interrupt();
        }
    }

    private static synchronized boolean retireIfIdle() {
        if (OPEN.isEmpty()) {
            cleaner = null;
        }
        return cleaner == null;
    }

    /** The number of owners that were collected while open. */
    static long leaked() {
        return LEAKED.get();
    }

    /** Resets the count, for tests. Returns how many of those owners had no parent that would have closed them. */
    static long forgetLeaks() {
        LEAKED.set(0);
        return LEAKED_WITHOUT_PARENT.getAndSet(0);
    }
}
