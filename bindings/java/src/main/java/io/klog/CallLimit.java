package io.klog;

import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * The limits of a klog_call that the library cannot enforce while the call is queued in Java: its timeout, its cancellation, and
 * the time that the owner has to answer. All the queues that a call passes share that time.
 */
final class CallLimit {
    /** A timeout for a call that has none, but gives up on a hung owner. With -1, the queues leave that to the library. */
    static final long OWNER_ONLY = Long.MAX_VALUE;
    /** As in the library: the owner has this long to answer after a timeout. */
    private static final long GRACE_MS = 2000;
    /** A queue leaves this much of the owner's time, so that an owner that is only busy can still tell a send to wait for space. */
    private static final long LEFT_MS_MIN = 1000;
    /** A shorter wait is ignored, which leaves the usual call exactly as a platform thread makes it. */
    private static final long QUEUED_MS_MIN = 500;
    private static final ThreadLocal<CallLimit> CURRENT = new ThreadLocal<>();
    /** When the thread's next klog_call began to wait for admission, as System.nanoTime. Null if it has not waited. */
    private static final ThreadLocal<Long> QUEUED_SINCE = new ThreadLocal<>();

    /** As in the library: the longest wait for the owner. Only tests change it. */
    static volatile long ownerMs = 30_000;

    private final Frame frame;
    private final long call;
    private final long timeoutMs;
    private final BooleanSupplier isCancelled;
    /** The timeout counts from here, because the caller has already deducted the wait for admission. */
    private final long started = System.nanoTime();
    private final long queuedSince;

    private CallLimit(Frame frame, long call, long timeoutMs, BooleanSupplier isCancelled, Long queuedSince) {
        this.frame = frame;
        this.call = call;
        this.timeoutMs = timeoutMs;
        this.isCancelled = isCancelled;
        this.queuedSince = queuedSince == null ? started : queuedSince;
    }

    /** Starts the owner's time for the thread's next klog_call, unless an earlier queue has. Returns how long it may still queue. */
    static long startQueueing() {
        if (QUEUED_SINCE.get() == null) {
            QUEUED_SINCE.set(System.nanoTime());
        }
        return Math.max(0, ownerMs - GRACE_MS - LEFT_MS_MIN - millisSince(QUEUED_SINCE.get()));
    }

    /** Returns when the thread began to queue, or null. Its later calls have the owner's full time again. */
    static Long endQueueing() {
        Long since = QUEUED_SINCE.get();
        if (since != null) {
            QUEUED_SINCE.set(null);
        }
        return since;
    }

    /** Writes the timeout of the klog_call at this address. A virtual thread keeps the limits until the frame is given back. */
    static void set(Frame frame, long call, long timeoutMs, BooleanSupplier isCancelled) {
        Long queuedSince = endQueueing();
        frame.putLong(call + Layout.CALL_TIMEOUT_MS, timeoutAfter(timeoutMs, 0, queuedSince == null ? 0 : millisSince(queuedSince)));
        if (VirtualThreadCalls.isCurrentVirtual()) {
            CURRENT.set(new CallLimit(frame, call, timeoutMs, isCancelled, queuedSince));
            frame.hasLimit = true;
        }
    }

    /** The timeout for the library, after elapsedMs of the timeout and queuedMs of the owner's time have passed. */
    private static long timeoutAfter(long timeoutMs, long elapsedMs, long queuedMs) {
        // A timeout stays positive, because 0 has another meaning.
        long leftMs = timeoutMs == OWNER_ONLY ? -1 : timeoutMs > 0 ? Math.max(1, timeoutMs - elapsedMs) : timeoutMs;
        if (timeoutMs < 0 || queuedMs < QUEUED_MS_MIN) {
            return leftMs;
        }
        long ownerLeftMs = Math.max(LEFT_MS_MIN, ownerMs - GRACE_MS - queuedMs);
        return leftMs > 0 ? Math.min(leftMs, ownerLeftMs) : ownerLeftMs;
    }

    static void clear() {
        CURRENT.remove();
    }

    /** Returns this thread's limit if its klog_call is among a function's arguments, and otherwise null. */
    static CallLimit of(Object[] arguments) {
        CallLimit limit = CURRENT.get();
        for (int i = 0; limit != null && i < arguments.length; i++) {
            if (arguments[i] instanceof Long && (Long) arguments[i] == limit.call) {
                return limit;
            }
        }
        return null;
    }

    private static long millisSince(long nanos) {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - nanos);
    }

    /** Whether the library would have ended the call by now. */
    boolean isReached() {
        return isCancelled.getAsBoolean() || timeoutMs >= 0 && millisSince(queuedSince) >= ownerMs
                || timeoutMs > 0 && millisSince(started) - GRACE_MS >= timeoutMs;
    }

    /** Takes the time in the queues off the timeout. */
    void deductWait() {
        frame.putLong(call + Layout.CALL_TIMEOUT_MS, timeoutAfter(timeoutMs, millisSince(started), millisSince(queuedSince)));
    }

    /** Writes the error of a call that has not run, and returns its status. */
    int fail() {
        Status status = isCancelled.getAsBoolean() ? Status.CANCELLED : Status.TIMED_OUT;
        frame.putError(status, status == Status.TIMED_OUT ? Layout.ERRF_RETRIABLE : 0,
                "the call has not started, because earlier calls are still waiting for the owner or the disk");
        return status.code();
    }
}
