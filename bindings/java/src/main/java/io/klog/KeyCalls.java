package io.klog;

import java.time.Duration;
import java.util.List;
import java.util.Objects;

/** The calls of a {@link Topic} that look up keys or wait for one. */
final class KeyCalls {
    private KeyCalls() {
    }

    static Message get(Topic topic, byte[] key, Duration timeout) {
        Store store = topic.store;
        MessageReader reader = new MessageReader(store, (frame, call, out, buffer) -> Library.calls().storeGetPacked(store.handle.id,
                frame.put(topic.name()), frame.length(), frame.put(key), key.length, call, out, buffer.address, buffer.capacity(),
                frame.error()));
        Deadline deadline = Deadline.in(timeout);
        return store.lookups.run(deadline, () -> reader.get(deadline));
    }

    static List<Message> scan(Topic topic, KeyRange range, Pages.Direction direction, int limit, Duration timeout) {
        Deadline deadline = Deadline.in(timeout);
        return topic.store.lookups.run(deadline, () -> Pages.ofRange(topic, range, direction).take(limit, deadline));
    }

    static Iterable<Message> scan(Topic topic, KeyRange range, Pages.Direction direction, Duration timeout) {
        KeyRange fixed = KeyRange.copyOf(range);
        return () -> Pages.ofRange(topic, fixed, direction).iterator(timeout);
    }

    static long count(Topic topic, KeyRange range, Duration timeout) {
        return Call.number((calls, frame) -> calls.storeCountKeys(topic.store.handle.id, frame.put(topic.name()), frame.length(),
                range == null ? 0 : range.in(frame), StoreCall.in(frame, timeout), frame.number(), frame.error()));
    }

    static List<Message> read(Topic topic, byte[] key, long start, Pages.Direction direction, int limit, Duration timeout) {
        Deadline deadline = Deadline.in(timeout);
        return topic.store.lookups.run(deadline, () -> Pages.ofKey(Library.calls(), topic, 0, key, start, direction).take(limit, deadline));
    }

    /** Returns null at the timeout. */
    static Message await(Topic topic, byte[] key, long after, Duration timeout) throws InterruptedException {
        Objects.requireNonNull(key, "key");
        Store store = topic.store;
        Deadline deadline = Deadline.in(timeout);
        long id = store.events.newKeyWait();
        MessageReader reader = new MessageReader(store, (frame, call, out, buffer) -> Library.calls().storeWaitForKeyPacked(store.handle.id,
                frame.put(topic.name()), frame.length(), frame.put(key), key.length, after, id, call, out, buffer.address,
                buffer.capacity(), frame.error()));
        try {
            return store.events.awaitKey(id, deadline, reader, (status, frame) -> {
                // An earlier timeout means that the owner does not answer.
                if (status != Status.TIMED_OUT.code() || !deadline.passed()) {
                    frame.check(status);
                }
                return reader.message;
            });
        } finally {
            // It fails only if the store is closed, which has ended the wait.
            Library.calls().storeEndWait(store.handle.id, id, 0);
        }
    }
}
