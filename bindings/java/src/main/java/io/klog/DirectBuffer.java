package io.klog;

import java.lang.ref.WeakReference;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.Deque;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;

/** Memory outside of the heap whose address is known: little-endian, as klog's packed buffers are. */
final class DirectBuffer {
    /** Released buffers by capacity. They are reused until a garbage collection frees them. */
    private static final Map<Integer, Deque<WeakReference<DirectBuffer>>> RELEASED = new ConcurrentHashMap<>();

    final ByteBuffer bytes;
    final long address;

    private DirectBuffer(ByteBuffer bytes) {
        this.bytes = bytes;
        this.address = Library.calls().address(bytes);
    }

    static DirectBuffer allocate(int capacity) {
        return new DirectBuffer(ByteBuffer.allocateDirect(capacity).order(ByteOrder.LITTLE_ENDIAN));
    }

    /** A buffer of at least this size, with any content. */
    static DirectBuffer borrow(int size) {
        // Eight capacities for each power of two.
        int step = Math.max(4096, Integer.highestOneBit(size) / 8);
        int capacity = Math.max(size, (size + step - 1) & -step);
        Deque<WeakReference<DirectBuffer>> released = RELEASED.computeIfAbsent(capacity, any -> new ConcurrentLinkedDeque<>());
        for (WeakReference<DirectBuffer> next = released.poll(); next != null; next = released.poll()) {
            DirectBuffer buffer = next.get();
            if (buffer != null) {
                return buffer;
            }
        }
        return allocate(capacity);
    }

    /** Returns a borrowed buffer, which must not be used afterwards. */
    void release() {
        RELEASED.get(capacity()).push(new WeakReference<>(this));
    }

    int capacity() {
        return bytes.capacity();
    }

    /** The next capacity that holds so many bytes: doubled, so that growing costs little in all. */
    static int grown(int capacity, long needed) {
        if (needed > Integer.MAX_VALUE - 64) {
            throw new IllegalArgumentException(needed + " bytes do not fit a buffer");
        }
        long doubled = Math.max(capacity * 2L, needed);
        return (int) Math.min((doubled + 7) & ~7L, Integer.MAX_VALUE - 64);
    }
}
