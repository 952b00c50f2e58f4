package io.klog;

import java.lang.ref.PhantomReference;
import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.util.HashMap;
import java.util.Map;

/**
 * The memory of a cursor or a builder.
 *
 * <p>Only the garbage collector can free it: a builder is never closed, and another thread may close a cursor whose record is
 * still in use. Direct memory does not trigger a collection, so all these buffers share a budget of it. Beyond the budget they
 * are on the heap, and each call copies them.
 */
final class RecordBuffer {
    private static final long BUDGET = Math.min(16 << 20, Runtime.getRuntime().maxMemory() / 8);
    private static final ReferenceQueue<ByteBuffer> COLLECTED = new ReferenceQueue<>();
    private static final Map<Reference<?>, Integer> SIZES = new HashMap<>();
    private static long used;

    final ByteBuffer bytes;
    /** Null if the bytes are on the heap. */
    private final DirectBuffer direct;

    RecordBuffer(int capacity) {
        this(capacity, withinBudget(capacity));
    }

    /** For a buffer that is used once, where a copy costs less than direct memory. */
    static RecordBuffer onHeap(int capacity) {
        return new RecordBuffer(capacity, null);
    }

    private RecordBuffer(int capacity, DirectBuffer direct) {
        this.direct = direct;
        bytes = direct != null ? direct.bytes : ByteBuffer.allocate(capacity).order(ByteOrder.LITTLE_ENDIAN);
    }

    private static synchronized DirectBuffer withinBudget(int capacity) {
        for (Reference<?> gone = COLLECTED.poll(); gone != null; gone = COLLECTED.poll()) {
            used -= SIZES.remove(gone);
        }
        if (used + capacity > BUDGET) {
            return null;
        }
        DirectBuffer buffer = DirectBuffer.allocate(capacity);
        SIZES.put(new PhantomReference<>(buffer.bytes, COLLECTED), capacity);
        used += capacity;
        return buffer;
    }

    int capacity() {
        return bytes.capacity();
    }

    /** The address at which the frame's call can read the first bytes. */
    long input(Frame frame, int length) {
        frame.keep(this);
        return direct != null ? direct.address : frame.put(bytes.array(), length);
    }

    /** The memory that the frame's call writes to. Pass it to {@link #receive} afterwards. */
    DirectBuffer output(Frame frame) {
        frame.keep(this);
        return direct != null ? direct : frame.bulk(capacity());
    }

    void receive(DirectBuffer output, int length) {
        if (output != direct) {
            output.bytes.duplicate().get(bytes.array(), 0, length);
        }
    }
}
