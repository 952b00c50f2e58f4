package io.klog;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;

/** One who waits for an end of a log to come somewhere. The library's answer, or a close, ends it, once. */
final class Wait {
    /** KLOG_WAIT_SPACE, which is no offset of the log. */
    private static final int SPACE = 4;

    final KlogLog log;
    private final int kind;
    final long offset;
    final long minBytes;
    final Deadline deadline;
    /** Where the end is, or why it did not come. */
    final CompletableFuture<Long> future = new CompletableFuture<>();
    /** Cancels the library call of {@link #block}. It is 0 before the first one; firing a closed token has no effect. */
    private volatile long token;
    private long reachedInLibrary = -1;

    Wait(KlogLog log, OffsetKind kind, long offset, long minBytes, Deadline deadline) {
        this(log, kind.code(), offset, minBytes, deadline);
    }

    /** A wait for the space of an append. */
    Wait(KlogLog log, long bytes, Deadline deadline) {
        this(log, SPACE, 0, bytes, deadline);
    }

    private Wait(KlogLog log, int kind, long offset, long minBytes, Deadline deadline) {
        this.log = log;
        this.kind = kind;
        this.offset = offset;
        this.minBytes = minBytes;
        this.deadline = deadline;
    }

    /** Lays the options out in a frame. */
    long in(Frame frame, long timeoutMs) {
        long address = frame.in(Layout.WAIT_OPTIONS_SIZE);
        frame.inInt(Layout.WAIT_OPTIONS_KIND, kind);
        frame.inLong(Layout.WAIT_OPTIONS_OFFSET, offset);
        frame.inLong(Layout.WAIT_OPTIONS_MIN_BYTES, minBytes);
        frame.inLong(Layout.WAIT_OPTIONS_TIMEOUT_MS, timeoutMs);
        return address;
    }

    /** Looks whether it has come already; false if not, and throws if it cannot come. */
    boolean look() {
        Frame frame = Frame.take();
        try {
            int status = Library.calls().wait(log.id(frame), in(frame, 0), frame.number(), frame.error());
            if (status == Status.TIMED_OUT.code()) {
                return false;
            }
            frame.check(status);
            future.complete(frame.numberValue());
            return true;
        } finally {
            frame.give();
        }
    }

    /** Waits inside the library, and returns as {@link #park}. Runs {@code check} first, and again after each {@link #wake}. */
    boolean block(Runnable check) throws InterruptedException {
        while (!future.isDone()) {
            Frame frame = Frame.take();
            try {
                int status = Interruption.run(frame, interruption -> {
                    // Set first, so that a concurrent cancel or truncation is either seen below or fires the token.
                    token = interruption.token;
                    check.run();
                    return future.isDone() ? Status.CANCELLED.code() : waitInLibrary(frame);
                });
                if (status == 0) {
                    // Completing the future would only add to the reader's delay.
                    reachedInLibrary = frame.numberValue();
                    return true;
                }
                if (status == Status.CANCELLED.code()) {
                    StoreCall.checkInterrupt();
                } else {
                    end(status, -1);
                }
            } finally {
                frame.give();
            }
        }
        return park();
    }

    private int waitInLibrary(Frame frame) {
        long in = in(frame, deadline.leftMs());
        frame.inLong(Layout.WAIT_OPTIONS_CANCEL, token);
        return Library.directCalls().wait(log.id(frame), in, frame.number(), frame.error());
    }

    /** Ends the wait from another thread, whether it is parked or inside the library. */
    void cancel(Status reason) {
        end(reason.code(), -1);
        wake();
    }

    /** Makes a thread in {@link #block} leave the library call. */
    void wake() {
        Library.directCalls().cancelFire(token);
    }

    void end(int status, long at) {
        if (status == 0) {
            future.complete(at);
        } else if (!future.isDone()) {
            future.completeExceptionally(Failure.of(status));
        }
    }

    /** Parks until it is ended: true if the end came, false if the time passed. */
    boolean park() throws InterruptedException {
        try {
            future.get();
            return true;
        } catch (ExecutionException ended) {
            KlogException why = (KlogException) ended.getCause();
            if (why.status() == Status.TIMED_OUT) {
                return false;
            }
            if (why.status() != Status.CLOSED && why.status() != Status.CANCELLED && look()) {
                return true;
            }
            // Made here, so that it tells where the waiting was.
            throw Failure.of(why.status().code());
        }
    }

    long reached() {
        return reachedInLibrary >= 0 ? reachedInLibrary : future.join();
    }
}
