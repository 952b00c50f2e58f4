package io.klog;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.logging.Level;

/** The daemon thread that logs a store's warnings and wakes its waiting calls. */
final class StoreEvents {
    /** Reads the output of a call, or throws its error. */
    interface Output<T> {
        T read(int status, Frame frame);
    }

    private final long store;
    private final boolean logWarnings;
    private final Thread thread = new Thread(this::run, "klog-store");
    private final Signal space = new Signal();
    private final Map<String, Signal> records = new ConcurrentHashMap<>();
    /** Why the thread has ended. */
    private volatile Status ended;

    StoreEvents(long store, boolean logWarnings) {
        this.store = store;
        this.logWarnings = logWarnings;
        thread.setDaemon(true);
        thread.setContextClassLoader(null);
        thread.start();
    }

    private void run() {
        Status reason = Status.BUG;
        try {
            reason = dispatch(-1);
        } finally {
            ended = reason;
            space.wake();
            records.values().forEach(Signal::wake);
        }
    }

    /** Dispatches events until a wait for them fails, and returns that status. */
    Status dispatch(long timeoutMs) {
        Frame frame = Frame.take();
        try {
            long call = StoreCall.in(frame, timeoutMs, null, 0);
            for (;;) {
                Lines.of(frame.read((buffer, capacity, needed) ->
                        Library.calls().storeEvents(store, call, buffer, capacity, needed, frame.error()))).forEach(this::handle);
            }
        } catch (KlogException failure) {
            return failure.status();
        } finally {
            frame.give();
        }
    }

    private void handle(String[] event) {
        if (event[0].equals("records")) {
            records(Lines.name(event[1])).wake();
        } else if (event[0].equals("space")) {
            space.wake();
        } else if (event[0].equals("warning") && logWarnings) {
            Warnings.log(Level.WARNING, event[1], null);
        }
    }

    /** After the store is closed, waits until the remaining warnings are logged. */
    void join() {
        if (Thread.currentThread() != thread) {
            StoreCall.join(thread, () -> { });
        }
    }

    Signal records(String topic) {
        return records.computeIfAbsent(topic, any -> new Signal());
    }

    /** Makes a call that waits for space. In a handler, the wait also ends when its workers stop. */
    <T> T write(Deadline deadline, StoreCall call, Function<Frame, T> result) throws InterruptedException {
        return await(space, Workers.STOP.get(), deadline, call, (status, frame) -> {
            frame.check(status);
            return result.apply(frame);
        });
    }

    /** Repeats a call after each signal until it does not block. The end of stop, which may be null, acts like the deadline. */
    <T> T await(Signal signal, Signal stop, Deadline deadline, StoreCall call, Output<T> output) throws InterruptedException {
        StoreCall.checkInterrupt();
        for (;;) {
            CountDownLatch woken = new CountDownLatch(1);
            // The event may come before the call returns.
            signal.add(woken);
            String blocker = null;
            try {
                Frame frame = Frame.take();
                try {
                    long timeoutMs = stop != null && stop.hasEnded() ? 0 : deadline.leftMs();
                    int status = call.with(Library.calls(), frame, StoreCall.in(frame, timeoutMs, null, Layout.CALL_NOTIFY));
                    if (status != Status.WOULD_BLOCK.code()) {
                        return output.read(status, frame);
                    }
                    blocker = frame.errorText(Layout.ERROR_MESSAGE, Layout.ERROR_MESSAGE_LEN);
                } finally {
                    frame.give();
                }
                park(woken, stop == null ? signal : stop, deadline);
            } catch (InterruptedException interrupted) {
                if (signal == space) {
                    interrupted.initCause(Failure.full(blocker));
                }
                throw interrupted;
            } finally {
                signal.remove(woken);
            }
        }
    }

    private void park(CountDownLatch woken, Signal stop, Deadline deadline) throws InterruptedException {
        if (ended != null) {
            throw Failure.of(ended.code());
        }
        stop.add(woken);
        try {
            woken.await(deadline.leftMs(Long.MAX_VALUE), TimeUnit.MILLISECONDS);
        } finally {
            stop.remove(woken);
        }
    }
}
