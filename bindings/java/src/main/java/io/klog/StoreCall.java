package io.klog;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.function.BooleanSupplier;

/** A call of a function that takes a klog_call. */
interface StoreCall {
    /** Makes the call, and returns its status. */
    int with(Backend calls, Frame frame, long call);

    /** Returns this call with the job filled in. Its klog_call must have KLOG_CALL_FOR_JOB, and be the frame's latest struct. */
    default StoreCall forJob(byte[] delivery) {
        return (calls, frame, call) -> {
            frame.inBytes(Layout.JOB_CALL_JOB, delivery);
            return with(calls, frame, call);
        };
    }

    /** Writes a klog_call. */
    static long in(Frame frame, long timeoutMs, long cancel, int flags) {
        return in(frame, timeoutMs, cancel, () -> false, flags);
    }

    /** For a cancellable call that a virtual thread may make. isCancelled tells whether the token is fired. */
    static long in(Frame frame, long timeoutMs, long cancel, BooleanSupplier isCancelled, int flags) {
        long call = frame.in((flags & Layout.CALL_FOR_JOB) == 0 ? Layout.CALL_SIZE : Layout.JOB_CALL_SIZE);
        CallLimit.set(frame, call, timeoutMs, isCancelled);
        frame.inLong(Layout.CALL_CANCEL, cancel);
        frame.inInt(Layout.CALL_FLAGS, flags);
        return call;
    }

    static long in(Frame frame, Duration timeout) {
        return in(frame, Deadline.in(timeout));
    }

    /** For a call that waits only for the owner, to which a timeout of 0 would give 30 seconds. */
    static long in(Frame frame, Deadline deadline) {
        return in(frame, deadline, 0);
    }

    static long in(Frame frame, Deadline deadline, int flags) {
        long leftMs = deadline.leftMs(CallLimit.OWNER_ONLY);
        return in(frame, leftMs == 0 ? 1 : leftMs, 0, flags);
    }

    /** Makes a long call on a thread of its own, so that an interrupt can cancel it. Returns the frame's number. */
    static long interruptibly(Duration timeout, StoreCall call) throws InterruptedException {
        checkInterrupt();
        long timeoutMs = Deadline.in(timeout).leftMs();
        try (CancelToken cancel = new CancelToken()) {
            FutureTask<Long> task = new FutureTask<>(
                    () -> Call.number((calls, frame) -> call.with(calls, frame, in(frame, timeoutMs, CancelToken.id(frame, cancel), 0))));
            Thread thread = new Thread(task, "klog-call");
            thread.start();
            join(thread, cancel::cancel);
            return task.get();
        } catch (ExecutionException failed) {
            checkInterrupt();
            throw unchecked(failed.getCause().fillInStackTrace());
        }
    }

    /** Waits until a thread has ended. An interrupt runs an action, and stays set. */
    static void join(Thread thread, Runnable onInterrupt) {
        boolean interrupted = false;
        while (thread.isAlive()) {
            try {
                thread.join();
            } catch (InterruptedException later) {
                interrupted = true;
                onInterrupt.run();
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    static void checkInterrupt() throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
    }

    /** Throws an Error, and returns a RuntimeException. */
    static RuntimeException unchecked(Throwable failure) {
        if (failure instanceof Error) {
            throw (Error) failure;
        }
        return (RuntimeException) failure;
    }

    /** Rounds up, so that a short duration does not become "unset". */
    static long millis(Duration duration) {
        if (duration.isNegative()) {
            throw new IllegalArgumentException("the duration " + duration + " must not be negative");
        }
        return duration.plusNanos(999_999).toMillis();
    }

    /** Writes a text that the library reads up to its NUL. */
    static long terminated(Frame frame, String text) {
        if (text != null && text.indexOf('\0') >= 0) {
            throw new IllegalArgumentException("the text \"" + text + "\" must not contain NUL");
        }
        return frame.put(text);
    }

    static byte[] utf8(String text) {
        return text == null ? null : text.getBytes(StandardCharsets.UTF_8);
    }
}
