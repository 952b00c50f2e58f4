package io.klog;

/** Repeats a call that returns one packed record until the record fits. */
final class MessageReader implements StoreCall {
    /** A call that writes a klog_delivery and a packed buffer. */
    interface Source {
        int into(Frame frame, long call, long out, DirectBuffer buffer);
    }

    /** The size at first. A frame keeps a larger buffer. */
    static final int BUFFER_BYTES = 4096;

    private final Store store;
    private final Source source;
    /** The record of the last call that succeeded. */
    Message message;

    MessageReader(Store store, Source source) {
        this.store = store;
        this.source = source;
    }

    @Override
    public int with(Backend calls, Frame frame, long call) {
        DirectBuffer buffer = frame.bulk(BUFFER_BYTES);
        long out = frame.out(Layout.DELIVERY_SIZE);
        int status = source.into(frame, call, out, buffer);
        while (status == Status.BUFFER_TOO_SMALL.code()) {
            buffer = frame.bulk(DirectBuffer.grown(0, frame.errorLong(Layout.ERROR_POSITION)));
            status = source.into(frame, call, out, buffer);
        }
        if (status == Status.OK.code()) {
            message = unpack(store, frame, buffer);
        }
        return status;
    }

    /** Copies the record that a call has written to the buffer, and its klog_delivery to the frame. */
    static Message unpack(Store store, Frame frame, DirectBuffer buffer) {
        return new Message(store, RecordView.copyFirst(buffer.bytes), frame.outBytes(0, Layout.DELIVERY_SIZE));
    }

    /** Makes the call as a lookup. Returns null if the key is absent. */
    Message get(Deadline deadline) {
        Call.run((calls, frame) -> with(calls, frame, StoreCall.in(frame, deadline)));
        return message.value() == null ? null : message;
    }
}
