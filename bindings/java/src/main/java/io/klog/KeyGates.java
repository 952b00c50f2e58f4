package io.klog;

import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * Limits how many transactions of a store are reading one key. Such a read waits in the library for its turn with the key. That
 * takes a platform thread, and the library lets a read skip its turn if too many wait. So the others wait here.
 *
 * <p>A gate is held only during the read, never while a transaction's function runs, and so cannot cause a deadlock.
 */
final class KeyGates {
    /** Enough that the next transaction is already in the library when a turn ends. */
    private static final int READERS_MAX = 4;
    /** The library's default timeout. It bounds the wait behind reads that a hung owner does not answer. */
    private static final long WAIT_MS_MAX = 30_000;

    /** By topic and key. A gate exists only while it has users. */
    private final Map<List<Object>, Gate> gates = new ConcurrentHashMap<>();

    private static final class Gate {
        final Semaphore readers = new Semaphore(READERS_MAX, true);
        /** Changed only inside the map's compute. */
        int users;
    }

    /** Runs a read. A turn is only an optimization, so the deadline or an interrupt, which stays set, just ends the wait. */
    <T> T read(Topic topic, byte[] key, Deadline deadline, Supplier<T> read) {
        List<Object> id = Arrays.asList(topic.name(), ByteBuffer.wrap(key.clone()));
        Gate gate = gates.compute(id, (same, present) -> {
            Gate used = present == null ? new Gate() : present;
            used.users++;
            return used;
        });
        boolean isAdmitted = false;
        try {
            isAdmitted = admit(gate.readers, deadline);
            return read.get();
        } finally {
            if (isAdmitted) {
                gate.readers.release();
            }
            gates.compute(id, (same, used) -> --used.users == 0 ? null : used);
        }
    }

    /**
     * Takes a permit. Returns false at the deadline, after the longest wait, or after an interrupt, which stays set. A pinned thread
     * does not wait, because the holders may need its carrier. There are no more such threads than carriers.
     */
    static boolean admit(Semaphore permits, Deadline deadline) {
        try {
            return permits.tryAcquire(0, TimeUnit.MILLISECONDS)
                    || !Pinning.isCurrentPinned() && permits.tryAcquire(deadline.leftMs(WAIT_MS_MAX), TimeUnit.MILLISECONDS);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return false;
        }
    }
}
