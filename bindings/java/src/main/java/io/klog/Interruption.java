package io.klog;

import java.nio.channels.AsynchronousCloseException;
import java.nio.channels.spi.AbstractInterruptibleChannel;
import java.util.concurrent.CountDownLatch;
import java.util.function.ToIntFunction;

/** Cancels a call that is inside the library. It is a channel because Thread.interrupt notifies only channels and selectors. */
final class Interruption extends AbstractInterruptibleChannel {
    /** The klog_cancel to pass to the call. */
    final long token;
    private volatile boolean isFired;

    private Interruption(long token) {
        this.token = token;
    }

    /** Makes a call on this thread. An interrupt, which stays set, or the end of stop, which may be null, cancels it. */
    static int call(StoreCall call, Frame frame, long timeoutMs, int flags, Signal stop) {
        return run(frame, interruption -> {
            CountDownLatch stopped = new CountDownLatch(1) {
                @Override
                public void countDown() {
                    interruption.implCloseChannel();
                }
            };
            try {
                if (stop != null) {
                    stop.add(stopped);
                }
                long in = StoreCall.in(frame, timeoutMs, interruption.token, () -> interruption.isFired, flags);
                return call.with(Library.calls(), frame, in);
            } finally {
                if (stop != null) {
                    stop.remove(stopped);
                }
            }
        });
    }

    /** Calls any function that takes a token, and returns its status. An interrupt fires the token, and stays set. */
    static int run(Frame frame, ToIntFunction<Interruption> call) {
        frame.check(Library.calls().cancelCreate(frame.number(), frame.error()));
        Interruption interruption = new Interruption(frame.numberValue());
        try {
            interruption.begin();
            return call.applyAsInt(interruption);
        } finally {
            interruption.finish();
        }
    }

    private void finish() {
        try {
            end(true);
        } catch (AsynchronousCloseException ignored) {
            // The call's status says whether it has completed.
        }
        Library.calls().cancelClose(token);
    }

    /** Has no effect after the call. */
    @Override
    protected void implCloseChannel() {
        Library.calls().cancelFire(token);
        isFired = true;
    }
}
