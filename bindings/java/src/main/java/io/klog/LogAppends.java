package io.klog;

import java.nio.ByteBuffer;

/**
 * The appends of a {@link KlogLog}. Most cost less than a switch to a platform thread. So a virtual thread first tries on its carrier,
 * with KLOG_APPEND_NONBLOCK, and parks only if the library answers that the append may wait for a sync.
 */
final class LogAppends {
    private LogAppends() {
    }

    static AppendResult packed(KlogLog log, RecordBatchBuilder batch, AppendOptions options) {
        boolean isVirtual = VirtualThreadCalls.isCurrentVirtual();
        Frame frame = Frame.take();
        try {
            long in = AppendOptions.in(frame, options);
            long out = frame.out(Layout.APPEND_RESULT_SIZE);
            long packed = batch.packed(frame);
            AppendOptions.setNonblocking(frame, options, isVirtual);
            int status = Library.directCalls().appendPacked(log.id(frame), packed, batch.sizeInBytes(), in, out, frame.error());
            if (isVirtual && status == Status.WOULD_BLOCK.code()) {
                AppendOptions.setNonblocking(frame, options, false);
                status = Library.parkingCalls(true).appendPacked(log.id(frame), packed, batch.sizeInBytes(), in, out, frame.error());
            }
            return result(status, frame);
        } finally {
            frame.give();
        }
    }

    static AppendResult encoded(KlogLog log, ByteBuffer batches, AppendOptions options) {
        boolean isVirtual = VirtualThreadCalls.isCurrentVirtual();
        Frame frame = Frame.take();
        try {
            long in = AppendOptions.in(frame, options);
            long out = frame.out(Layout.APPEND_RESULT_SIZE);
            AppendOptions.setNonblocking(frame, options, isVirtual);
            Backend direct = Library.directCalls();
            int status = direct.canUseInPlace(batches) ? direct.appendFrom(log.id(frame), batches, in, out, frame.error())
                    : direct.appendBatches(log.id(frame), copy(frame, batches), batches.remaining(), in, out, frame.error());
            if (isVirtual && status == Status.WOULD_BLOCK.code()) {
                AppendOptions.setNonblocking(frame, options, false);
                // A direct buffer is copied too, because its arena may be confined to this thread.
                long copy = copy(frame, batches);
                status = Library.parkingCalls(true).appendBatches(log.id(frame), copy, batches.remaining(), in, out, frame.error());
            }
            return result(status, frame);
        } finally {
            frame.give();
        }
    }

    private static long copy(Frame frame, ByteBuffer batches) {
        DirectBuffer copy = frame.bulk(batches.remaining());
        copy.bytes.duplicate().put(batches.duplicate());
        return copy.address;
    }

    static long one(KlogLog log, long timestamp, byte[] key, byte[] value) {
        // klog_append_one takes no flags.
        if (VirtualThreadCalls.isCurrentVirtual()) {
            return packed(log, RecordBatchBuilder.of(timestamp, key, value), null).firstOffset();
        }
        Frame frame = Frame.take();
        try {
            long keyAt = frame.put(key);
            long keyLength = frame.length();
            long valueAt = frame.put(value);
            frame.check(Library.directCalls().appendOne(
                    log.id(frame), keyAt, keyLength, valueAt, frame.length(), timestamp, frame.number(), frame.error()));
            return frame.numberValue();
        } finally {
            frame.give();
        }
    }

    static AppendResult result(int status, Frame frame) {
        if (status != 0) {
            throw Failure.of(status, frame, frame.takeRecordErrors());
        }
        return new AppendResult(frame);
    }
}
