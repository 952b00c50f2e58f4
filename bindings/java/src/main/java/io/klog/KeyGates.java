package io.klog;

import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/**
 * Limits how many transactions of a store are reading one key. Such a read waits in the library for its turn with the key. That
 * takes a platform thread, and the library lets a read skip its turn if too many wait. So the others wait here.
 *
 * <p>A gate is held only during the read, never while a transaction's function runs, and so cannot cause a deadlock.
 */
final class KeyGates {
    /** Enough that the next transaction is already in the library when a turn ends. */
    static final int READERS_MAX = 4;

    /** By topic and key. A gate exists only while it has users. */
    private final Map<List<Object>, Gate> gates = new ConcurrentHashMap<>();

    private static final class Gate {
        final Admission readers = Admission.ofAllThreads(READERS_MAX);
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
        try {
            return gate.readers.run(deadline, read);
        } finally {
            gates.compute(id, (same, used) -> --used.users == 0 ? null : used);
        }
    }
}
