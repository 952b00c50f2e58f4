package io.klog;

import java.nio.ByteBuffer;

/**
 * The appends of a {@link KlogLog}. Most cost less than a switch to a platform thread. So a virtual thread first tries on its carrier,
 * with KLOG_APPEND_NONBLOCK, and parks only if the library answers that the append may wait for a sync. A synced append that
 * succeeds on the carrier then waits in {@link GroupCommit}.
 */
final class LogAppends {
    /** One library call of an append. It runs on a platform thread if the caller parks. */
    private interface Attempt {
        int run(Frame frame, long options, boolean parks);
    }

    private LogAppends() {
    }

    static AppendResult packed(KlogLog log, RecordBatchBuilder batch, AppendOptions options) {
        if (VirtualThreadCalls.isCurrentVirtual()) {
            return ofVirtualThread(log, options, (frame, in, parks) -> appendPacked(log, batch, frame, in, parks));
        }
        Frame frame = Frame.take();
        try {
            return result(appendPacked(log, batch, frame, AppendOptions.in(frame, options), false), frame);
        } finally {
            frame.give();
        }
    }

    private static int appendPacked(KlogLog log, RecordBatchBuilder batch, Frame frame, long in, boolean parks) {
        return Library.parkingCalls(parks).appendPacked(
                log.id(frame), batch.packed(frame), batch.sizeInBytes(), in, frame.out(Layout.APPEND_RESULT_SIZE), frame.error());
    }

    static AppendResult encoded(KlogLog log, ByteBuffer batches, AppendOptions options) {
        if (VirtualThreadCalls.isCurrentVirtual()) {
            return ofVirtualThread(log, options, (frame, in, parks) -> appendEncoded(log, batches, frame, in, parks));
        }
        Frame frame = Frame.take();
        try {
            return result(appendEncoded(log, batches, frame, AppendOptions.in(frame, options), false), frame);
        } finally {
            frame.give();
        }
    }

    private static int appendEncoded(KlogLog log, ByteBuffer batches, Frame frame, long in, boolean parks) {
        long out = frame.out(Layout.APPEND_RESULT_SIZE);
        Backend calls = Library.parkingCalls(parks);
        // A call on another thread needs a copy of a direct buffer too, because its arena may be confined to this thread.
        if (!parks && calls.canUseInPlace(batches)) {
            return calls.appendFrom(log.id(frame), batches, in, out, frame.error());
        }
        return calls.appendBatches(log.id(frame), copy(frame, batches), batches.remaining(), in, out, frame.error());
    }

    private static AppendResult ofVirtualThread(KlogLog log, AppendOptions options, Attempt append) {
        boolean isSynced = AppendOptions.isSynced(options);
        AppendResult result = isSynced ? withSharedFlush(log, options, append) : attempt(options, append, false);
        if (result == null) {
            long configVersion = log.groupCommit.configVersion();
            result = attempt(options, append, true);
            if (isSynced && hasOffsets(result)) {
                log.groupCommit.noteLibrarySync(configVersion);
            }
        }
        return result;
    }

    /** Returns null, having changed nothing, if the library must append and sync. */
    private static AppendResult withSharedFlush(KlogLog log, AppendOptions options, Attempt append) {
        AppendResult result = writeIfAdmitted(log.groupCommit, options, append);
        if (hasOffsets(result)) {
            log.groupCommit.awaitFlush();
        }
        Reachability.fence(log);
        return result;
    }

    private static AppendResult writeIfAdmitted(GroupCommit groupCommit, AppendOptions options, Attempt append) {
        if (!groupCommit.admit()) {
            return null;
        }
        AppendResult result = null;
        try {
            result = attempt(options, append, false);
            return result;
        } finally {
            if (!hasOffsets(result)) {
                groupCommit.withdraw();
            }
        }
    }

    /** An empty append has none. A duplicate has those of its original, which may not be durable yet. */
    private static boolean hasOffsets(AppendResult result) {
        return result != null && result.lastOffset() >= 0;
    }

    /** An attempt on the carrier never syncs, and returns null if the append would block. */
    private static AppendResult attempt(AppendOptions options, Attempt append, boolean parks) {
        Frame frame = Frame.take();
        try {
            long in = AppendOptions.in(frame, options);
            AppendOptions.setNonblocking(frame, options, !parks);
            int status = append.run(frame, in, parks);
            return !parks && status == Status.WOULD_BLOCK.code() ? null : result(status, frame);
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
