package io.klog;

import java.nio.channels.AsynchronousCloseException;
import java.nio.channels.spi.AbstractInterruptibleChannel;
import java.util.concurrent.CountDownLatch;

/** Cancels a call that is inside the library. It is a channel because Thread.interrupt notifies only channels and selectors. */
final class Interruption extends AbstractInterruptibleChannel {
    private final long token;
    private volatile boolean isFired;

    private Interruption(long token) {
        this.token = token;
    }

    /** Makes a call on this thread. An interrupt, which stays set, or the end of stop, which may be null, cancels it. */
    static int call(StoreCall call, Frame frame, long timeoutMs, int flags, Signal stop) {
        frame.check(Library.calls().cancelCreate(frame.number(), frame.error()));
        Interruption interruption = new Interruption(frame.numberValue());
        CountDownLatch stopped = new CountDownLatch(1) {
            @Override
            public void countDown() {
                interruption.implCloseChannel();
            }
        };
        try {
            interruption.begin();
            if (stop != null) {
                stop.add(stopped);
            }
            return call.with(Library.calls(), frame, StoreCall.in(frame, timeoutMs, interruption.token, () -> interruption.isFired, flags));
        } finally {
            interruption.finish();
            if (stop != null) {
                stop.remove(stopped);
            }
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
