package io.klog;

import java.nio.ByteBuffer;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;

/**
 * The waits for the logs of one manager. A platform thread waits inside the library, which wakes it directly. Futures and all other
 * waits are served by one thread, which starts with the first of them and ends with the manager.
 *
 * <p>The library cannot disarm, so nothing is armed for longer than {@link #armedMs}: who is still there then is armed again,
 * and of those who gave up nothing is left.
 */
final class Waits {
    private static final int READY_MAX = 256;

    /** How long at most the library is left to remember one who gave up. */
    static volatile long armedMs = 60_000;

    private final long manager;
    private final boolean isReadOnly;
    /** The current wait of each open cursor that has ever waited. Leaving after each wait would add to the reader's delay. */
    final Set<AtomicReference<Wait>> ofCursors = ConcurrentHashMap.newKeySet();
    private final Map<Long, Wait> waiting = new ConcurrentHashMap<>();
    private final AtomicLong keys = new AtomicLong();
    /** Of the thread, once it is begun. */
    private long waiter;
    private volatile Thread thread;
    private volatile boolean over;

    Waits(long manager, boolean isReadOnly) {
        this.manager = manager;
        this.isReadOnly = isReadOnly;
    }

    /** Waits until it has come, unless it has: true if so, false if the time passed. */
    boolean await(Wait wait) throws InterruptedException {
        return await(wait, () -> { });
    }

    /** Call this after a truncation. It may have come between a cursor's check and the start of its wait in the library. */
    void recheckCursors() {
        for (AtomicReference<Wait> current : ofCursors) {
            Wait wait = current.get();
            if (wait != null) {
                wait.wake();
            }
        }
    }

    /** As {@link #await(Wait)}. The library reports only truncations during its wait, so {@code check} looks for earlier ones. */
    boolean await(Wait wait, Runnable check) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        if (wait.look()) {
            return true;
        }
        if (wait.deadline.passed()) {
            return false;
        }
        refuseOwnThread();
        if (mayBlock()) {
            return wait.block(check);
        }
        long key = begin(wait);
        try {
            check.run();
            return wait.park();
        } finally {
            waiting.remove(key);
        }
    }

    /**
     * Whether this thread may wait inside the library. A virtual thread would pin its carrier, and a fork-join pool replaces a worker
     * only if it parks. A read-only manager finds truncations inside the library, where nothing calls {@link #recheckCursors}.
     */
    private boolean mayBlock() {
        return !isReadOnly && !VirtualThreadCalls.isCurrentVirtual() && !(Thread.currentThread() instanceof ForkJoinWorkerThread);
    }

    /**
     * As {@link #await(Wait)}, for a wait for space that was just checked. The token, which may be null, or an interrupt cancels it.
     * It always parks, so that one thread of the library frees space for all waits.
     */
    boolean awaitOrCancel(Wait wait, CancelToken cancel) {
        refuseOwnThread();
        long key = begin(wait);
        try {
            if (cancel != null) {
                cancel.enlist(wait);
            }
            return wait.park();
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            throw Failure.of(Status.CANCELLED.code());
        } finally {
            waiting.remove(key);
            if (cancel != null) {
                cancel.leave(wait);
            }
        }
    }

    /** Has the wait ended by the thread. */
    void tell(Wait wait) {
        if (!wait.look()) {
            long key = begin(wait);
            wait.future.whenComplete((reached, failure) -> waiting.remove(key));
        }
    }

    /** It would wait for itself. */
    private void refuseOwnThread() {
        if (Thread.currentThread() == thread) {
            throw new IllegalStateException("what follows a future of whenReached may not wait for klog; use its Async methods");
        }
    }

    private long begin(Wait wait) {
        long to = waiter();
        long key = keys.incrementAndGet();
        waiting.put(key, wait);
        int status = 0;
        Frame frame = Frame.take();
        try {
            status = arm(frame, to, key, wait);
            frame.check(status);
        } finally {
            frame.give();
            if (status != 0) {
                waiting.remove(key);
            }
        }
        // Else it came too late for the thread to end it.
        if (over && waiting.remove(key) != null) {
            wait.end(Status.CLOSED.code(), -1);
        }
        return key;
    }

    private static int arm(Frame frame, long waiter, long key, Wait wait) {
        long in = wait.in(frame, wait.deadline.leftMs(armedMs));
        return Library.calls().waiterArm(waiter, wait.log.id(frame), in, key, frame.error());
    }

    private synchronized long waiter() {
        if (thread == null) {
            waiter = Call.number((calls, frame) -> calls.waiterOpen(manager, frame.number(), 0, frame.error()));
            try {
                Thread poller = new Thread(this::run, "klog-waiter");
                poller.setDaemon(true);
                poller.setContextClassLoader(null);
                poller.start();
                thread = poller;
            } catch (RuntimeException | Error noThread) {
                // The next wait tries again.
                Library.directCalls().waiterClose(waiter);
                throw noThread;
            }
        }
        return waiter;
    }

    private void run() {
        long from = waiter();
        int status = Status.CLOSED.code();
        try {
            status = poll(from);
        } finally {
            over = true;
            Library.calls().waiterClose(from);
            for (Long key : waiting.keySet()) {
                Wait left = waiting.remove(key);
                if (left != null) {
                    left.end(status, -1);
                }
            }
        }
    }

    /** Tells who is ready, until the manager is closed. */
    private int poll(long from) {
        DirectBuffer ready = DirectBuffer.allocate(READY_MAX * Layout.READY_SIZE);
        Frame frame = Frame.take();
        try {
            for (;;) {
                int status = Library.calls().waiterPoll(from, ready.address, READY_MAX, frame.number(), -1, frame.error());
                if (status != 0) {
                    return status;
                }
                for (int i = 0; i < frame.numberValue(); i++) {
                    tell(from, ready.bytes, i * Layout.READY_SIZE);
                }
            }
        } finally {
            frame.give();
        }
    }

    private void tell(long from, ByteBuffer ready, int at) {
        long key = ready.getLong(at + Layout.READY_USER_DATA);
        Wait wait = waiting.get(key);
        if (wait == null || wait.future.isDone()) {
            return;
        }
        int status = ready.getInt(at + Layout.READY_STATUS);
        if (status == Status.TIMED_OUT.code() && !wait.deadline.passed()) {
            Frame frame = Frame.take();
            try {
                status = arm(frame, from, key, wait);
            } finally {
                frame.give();
            }
            if (status == 0) {
                return;
            }
        }
        waiting.remove(key);
        wait.end(status, ready.getLong(at + Layout.READY_OFFSET));
    }
}
