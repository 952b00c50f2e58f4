package io.klog;

import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** The timeout and the cancellation of a virtual thread's klog_call. The library cannot enforce them while the call is queued. */
final class CallLimit {
    /** As in the library: the owner has this long to answer after a timeout, and ZERO_TIMEOUT_MS if the timeout is 0. */
    private static final long GRACE_MS = 2000;
    private static final long ZERO_TIMEOUT_MS = 30_000;
    private static final ThreadLocal<CallLimit> CURRENT = new ThreadLocal<>();

    private final Frame frame;
    private final long call;
    private final long timeoutMs;
    private final BooleanSupplier isCancelled;
    private final long started = System.nanoTime();

    private CallLimit(Frame frame, long call, long timeoutMs, BooleanSupplier isCancelled) {
        this.frame = frame;
        this.call = call;
        this.timeoutMs = timeoutMs;
        this.isCancelled = isCancelled;
    }

    /** Notes the limits of the klog_call at this address, until the frame is given back. */
    static void set(Frame frame, long call, long timeoutMs, BooleanSupplier isCancelled) {
        if (VirtualThreadCalls.isCurrentVirtual()) {
            CURRENT.set(new CallLimit(frame, call, timeoutMs, isCancelled));
            frame.hasLimit = true;
        }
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

    private long elapsedMs() {
        return TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - started);
    }

    /** Whether the library would have ended the call by now. */
    boolean isReached() {
        long allowedMs = timeoutMs == 0 ? ZERO_TIMEOUT_MS : timeoutMs;
        return isCancelled.getAsBoolean() || timeoutMs >= 0 && elapsedMs() - GRACE_MS >= allowedMs;
    }

    /** Takes the time in the queue off the timeout. It stays positive, because 0 has another meaning. */
    void deductWait() {
        if (timeoutMs > 0) {
            frame.putLong(call + Layout.CALL_TIMEOUT_MS, Math.max(1, timeoutMs - elapsedMs()));
        }
    }

    /** Writes the error of a call that has not run, and returns its status. */
    int fail() {
        Status status = isCancelled.getAsBoolean() ? Status.CANCELLED : Status.TIMED_OUT;
        frame.putError(status, status == Status.TIMED_OUT ? Layout.ERRF_RETRIABLE : 0,
                "the call has not started, because earlier calls are still waiting for the owner or the disk");
        return status.code();
    }
}
