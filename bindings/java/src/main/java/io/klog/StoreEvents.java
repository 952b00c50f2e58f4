package io.klog;

import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Function;
import java.util.logging.Level;

/** The daemon thread that wakes a store's waiting calls. Another logs its warnings, because a handler may itself wait for the store. */
final class StoreEvents {
    /** Reads the output of a call, or throws its error. */
    interface Output<T> {
        T read(int status, Frame frame);
    }

    /** Further warnings are dropped while this many wait for the logger. */
    private static final int MAX_WARNINGS = 1000;

    private final long store;
    /** Null if warnings are not logged. */
    private final KlogLogger output;
    private final Thread thread = new Thread(this::run, "klog-store");
    private final Thread logger = new Thread(this::log, "klog-store-warnings");
    /** An empty element ends the logger. */
    private final BlockingQueue<Optional<String>> warnings = new LinkedBlockingQueue<>();
    private final Signal space = new Signal();
    private final Admission writes = Admission.ofVirtualThreads(Admission.WRITES_MAX);
    private final Map<String, Signal> records = new ConcurrentHashMap<>();
    /** The signals of the open waits for keys, by their ids. */
    private final Map<Long, Signal> keyWaits = new ConcurrentHashMap<>();
    private final AtomicLong lastKeyWait = new AtomicLong();
    private final Admission keyAttempts = Admission.ofAllThreads(Admission.KEY_WAITS_MAX);
    /** Why the thread has ended. */
    private volatile Status ended;

    StoreEvents(long store, KlogLogger output) {
        this.store = store;
        this.output = output;
        for (Thread each : new Thread[] {thread, logger}) {
            each.setDaemon(true);
            each.setContextClassLoader(null);
            each.start();
        }
    }

    private void log() {
        for (;;) {
            try {
                Optional<String> warning = warnings.take();
                if (!warning.isPresent()) {
                    return;
                }
                output.log(Level.WARNING, warning.get(), null);
            } catch (InterruptedException ignored) {
                // Only the store's close ends this thread.
            }
        }
    }

    private void run() {
        Status reason = Status.BUG;
        try {
            reason = dispatch(-1);
        } finally {
            ended = reason;
            warnings.add(Optional.empty());
            space.wake();
            records.values().forEach(Signal::wake);
            keyWaits.values().forEach(Signal::wake);
        }
    }

    /** Dispatches events until a wait for them fails, and returns that status. */
    Status dispatch(long timeoutMs) {
        Frame frame = Frame.take();
        try {
            long call = StoreCall.in(frame, timeoutMs, 0, 0);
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
        } else if (event[0].equals("key")) {
            Signal signal = keyWaits.get(Long.valueOf(event[1]));
            if (signal != null) {
                signal.wake();
            }
        } else if (event[0].equals("space")) {
            space.wake();
        } else if (event[0].equals("warning") && output != null && warnings.size() < MAX_WARNINGS) {
            warnings.add(Optional.of(event[1]));
        }
    }

    /** After the store is closed, waits until the remaining warnings are logged. */
    void join() {
        StoreCall.join(thread, () -> { });
        if (Thread.currentThread() != logger) {
            StoreCall.join(logger, () -> { });
        }
    }

    Signal records(String topic) {
        return records.computeIfAbsent(topic, any -> new Signal());
    }

    /** Makes a call that waits for space. In a handler, the wait also ends when its workers stop. */
    <T> T write(Deadline deadline, StoreCall call, Function<Frame, T> result) throws InterruptedException {
        return write(deadline, false, call, result);
    }

    /** A write that acknowledges outlasts a hung owner, unless it has a deadline. */
    <T> T write(Deadline deadline, boolean acknowledges, StoreCall call, Function<Frame, T> result) throws InterruptedException {
        return repeat(space, writes, null, null, deadline, acknowledges, call, (status, frame) -> {
            frame.check(status);
            return result.apply(frame);
        });
    }

    /** As {@link #repeat}. Of the calls that share a turn and a stop, one at a time waits for the signal. */
    <T> T await(Signal signal, ReentrantLock turn, CancelToken stop, Deadline deadline, StoreCall call, Output<T> output)
            throws InterruptedException {
        try {
            return repeat(signal, null, turn, stop, deadline, true, call, output);
        } finally {
            if (turn.isHeldByCurrentThread()) {
                turn.unlock();
            }
        }
    }

    /** Returns an id that no other wait for a key has. */
    long newKeyWait() {
        return lastKeyWait.incrementAndGet();
    }

    /** As {@link #repeat}, for the wait for a key that has this id. */
    <T> T awaitKey(long id, Deadline deadline, StoreCall call, Output<T> output) throws InterruptedException {
        Signal signal = new Signal();
        keyWaits.put(id, signal);
        try {
            return repeat(signal, keyAttempts, null, null, deadline, true, call, output);
        } finally {
            keyWaits.remove(id);
        }
    }

    /**
     * Repeats a call after each signal until it does not block. The end of stop acts like the deadline. The admission, the turn and the
     * stop may be null.
     */
    private <T> T repeat(Signal signal, Admission admission, ReentrantLock turn, CancelToken readStop, Deadline deadline,
            boolean outlastsOwner, StoreCall call, Output<T> output) throws InterruptedException {
        StoreCall.checkInterrupt();
        byte[] job = signal == space ? HandlerScope.currentDelivery() : null;
        StoreCall marked = job == null ? call : call.forJob(job);
        String blocker = null;
        for (;;) {
            CountDownLatch woken = new CountDownLatch(1);
            // The event may come before the call returns.
            signal.add(woken);
            try {
                boolean hadTime = !deadline.passed();
                boolean hasPlace = admission != null && admission.enter(deadline);
                // Looked up for each attempt, because a subtask's send may outlast its job and then ignores the stop.
                CancelToken stop = signal == space ? Workers.currentStop() : readStop;
                Frame frame = null;
                try {
                    if (!hasPlace) {
                        StoreCall.checkInterrupt();
                    }
                    frame = Frame.take();
                    long timeoutMs = stop != null && stop.signal.hasEnded() ? 0
                            : outlastsOwner ? deadline.leftMs() : deadline.leftMs(CallLimit.OWNER_ONLY);
                    // A timeout of 0 would give a hung owner 30 more seconds.
                    boolean isLast = timeoutMs == 0 && (blocker != null || hadTime && deadline.passed());
                    long limitMs = isLast ? 1 : timeoutMs;
                    int flags = isLast ? 0 : Layout.CALL_NOTIFY;
                    if (job != null) {
                        flags |= Layout.CALL_FOR_JOB;
                    }
                    // Once the token of a worker's receive is fired, its answers no longer wait for the owner without a limit.
                    int status = stop == null || signal == space ? Interruption.call(marked, frame, limitMs, flags, null)
                            : call.with(Library.calls(), frame,
                                    StoreCall.in(frame, limitMs, CancelToken.id(frame, stop), stop.signal::hasEnded, flags));
                    if (status == Status.CANCELLED.code()) {
                        StoreCall.checkInterrupt();
                    }
                    if (status != Status.WOULD_BLOCK.code()) {
                        return output.read(status, frame);
                    }
                    blocker = frame.errorText(Layout.ERROR_MESSAGE, Layout.ERROR_MESSAGE_LEN);
                } finally {
                    if (frame != null) {
                        frame.give();
                    }
                    if (admission != null) {
                        admission.leave(hasPlace);
                    }
                }
                if (turn == null || turn.isHeldByCurrentThread() || turn.tryLock()) {
                    park(woken, stop == null ? signal : stop.signal, deadline);
                } else {
                    signal.remove(woken);
                    // With or without the turn, the next attempt follows.
                    turn.tryLock(deadline.leftMs(Long.MAX_VALUE), TimeUnit.MILLISECONDS);
                }
            } catch (InterruptedException interrupted) {
                if (signal == space && blocker != null) {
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
