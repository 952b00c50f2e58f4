package io.klog;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Cancels calls from another thread. After {@link #cancel()}, running and later calls that use the token throw {@link
 * io.klog.errors.KlogCancelledException}. Completed work is kept.
 */
public final class CancelToken implements AutoCloseable {
    final Signal signal = new Signal();
    private final Handle handle;
    /** The waits that park in Java, where the library cannot end them. */
    private final Set<Wait> parked = ConcurrentHashMap.newKeySet();
    private volatile boolean cancelled;

    /** Creates a token. */
    public CancelToken() {
        Frame frame = Frame.take();
        try {
            frame.check(Library.calls().cancelCreate(frame.number(), frame.error()));
            handle = Handle.reclaimable(this, frame.numberValue(), null, id -> Library.calls().cancelClose(id));
        } finally {
            frame.give();
        }
    }

    /** Cancels current and future calls that use the token. Thread-safe. */
    public void cancel() {
        Frame.checkPlain(Library.calls().cancelFire(handle.id));
        Reachability.fence(this);
        cancelled = true;
        signal.end();
        parked.forEach(wait -> wait.end(Status.CANCELLED.code(), -1));
    }

    void enlist(Wait wait) {
        parked.add(wait);
        if (cancelled) {
            wait.end(Status.CANCELLED.code(), -1);
        }
    }

    void leave(Wait wait) {
        parked.remove(wait);
    }

    /** Releases the token. Calls that use it continue. */
    @Override
    public void close() {
        handle.close();
    }

    /** The handle, which is not reclaimed during the frame's call; 0 for null. */
    static long id(Frame frame, CancelToken token) {
        if (token == null) {
            return 0;
        }
        frame.keep(token);
        return token.handle.id;
    }
}
