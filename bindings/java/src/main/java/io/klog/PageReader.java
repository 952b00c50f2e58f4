package io.klog;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;

/** Repeats a call that returns several packed records until the first one fits. */
final class PageReader implements StoreCall {
    /** The most records of one call. */
    static final int MAX_RECORDS = 1024;
    private static final int BYTES = 256 << 10;

    /** Writes the arguments of a call once, however often it is repeated. */
    interface Source {
        Attempt prepare(Frame frame, long call);
    }

    /** A call that writes an array of klog_delivery and a packed buffer. */
    interface Attempt {
        int into(long out, long max, long buffer, long capacity);
    }

    /** The records of the call that succeeded. */
    final List<Message> messages = new ArrayList<>();
    private final Store store;
    private final int max;
    private final Source source;

    PageReader(Store store, int limit, Source source) {
        if (limit < 1) {
            throw new IllegalArgumentException("the limit is " + limit + "; ask for at least 1 record");
        }
        this.store = store;
        max = Math.min(limit, MAX_RECORDS);
        this.source = source;
    }

    @Override
    public int with(Backend calls, Frame frame, long call) {
        Attempt attempt = source.prepare(frame, call);
        // The deliveries and the packed records share one buffer.
        int packed = max * Layout.DELIVERY_SIZE;
        for (long size = BYTES;; size = frame.errorLong(Layout.ERROR_POSITION)) {
            DirectBuffer buffer = frame.bulk(DirectBuffer.grown(0, packed + size));
            int status = attempt.into(buffer.address, max, buffer.address + packed, size);
            if (status == Status.OK.code()) {
                copy(buffer.bytes, packed);
            }
            if (status != Status.BUFFER_TOO_SMALL.code()) {
                return status;
            }
        }
    }

    private void copy(ByteBuffer bytes, int packed) {
        RecordView view = new RecordView();
        view.open(bytes);
        ByteBuffer deliveries = bytes.duplicate();
        int at = packed + Packed.HEAD;
        for (int left = bytes.getInt(packed + Packed.HEAD_ENTRIES); left > 0; left--) {
            byte[] delivery = new byte[Layout.DELIVERY_SIZE];
            deliveries.get(delivery);
            view.moveTo(at);
            messages.add(new Message(store, view.copy(), delivery));
            at += bytes.getInt(at);
        }
    }
}
