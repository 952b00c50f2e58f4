package io.klog;

import java.util.EnumSet;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.StringJoiner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.logging.Level;

/**
 * The daemon thread that logs a manager's warnings. It has no reference to the {@link KlogManager}, and ends when that is
 * closed or garbage collected.
 */
final class Warnings {
    private static final Set<EventType> FAILURES = EnumSet.of(EventType.LOAD_FAILED, EventType.DIR_OFFLINE, EventType.TASK_FAILED);
    private static final int MASK = EventType.LOST.code() | EventType.RECOVERED.code() | EventType.REPAIRED.code()
            | EventType.CONFIG.code() | EventType.LOAD_FAILED.code() | EventType.DIR_OFFLINE.code() | EventType.TASK_FAILED.code();
    /** The number of native handles that all instances hold: a stream and a cancel token each. */
    private static final AtomicLong HANDLES = new AtomicLong();

    private final Thread thread = new Thread(this::run, "klog-warnings");
    private final CountDownLatch done = new CountDownLatch(1);
    private final boolean readOnly;
    private final KlogLogger logger;
    private long stream;
    private long cancel;
    private volatile boolean stopped;

    private Warnings(boolean readOnly, KlogLogger logger) {
        this.readOnly = readOnly;
        this.logger = logger;
    }

    /** Starts logging. Returns null if the process is out of handles or threads; the manager works without it. */
    static Warnings start(long manager, boolean readOnly, KlogLogger logger) {
        // A read-only manager recovers in memory only, which is normal beside a running owner. Its reads report corruption.
        int mask = readOnly ? MASK & ~EventType.RECOVERED.code() : MASK;
        Warnings warnings = new Warnings(readOnly, logger);
        HANDLES.addAndGet(2);
        try {
            warnings.cancel = Call.number((calls, frame) -> calls.cancelCreate(frame.number(), frame.error()));
            warnings.stream = Call.number((calls, frame) -> calls.eventsOpen(manager, mask, 0, frame.number(), 0, frame.error()));
            warnings.thread.setDaemon(true);
            warnings.thread.setContextClassLoader(null);
            warnings.thread.start();
            return warnings;
        } catch (KlogException | OutOfMemoryError failure) {
            warnings.release();
            logger.log(Level.WARNING, "klog cannot log warnings", failure);
            return null;
        }
    }

    /** Reduces the library's count of handles to those that the program can close. */
    static long withoutOwnHandles(long handles) {
        return Math.max(handles - HANDLES.get(), 0);
    }

    /** Makes the thread log the remaining warnings and end. Does not wait. */
    void stop() {
        stopped = true;
        // This fails harmlessly if the thread has ended and closed the token.
        Library.calls().cancelFire(cancel);
    }

    /** After {@link #stop()}, waits until the remaining warnings are logged. Returns false if the deadline passes first. */
    boolean awaitIfStopped(Deadline deadline) {
        if (!stopped || Thread.currentThread() == thread) {
            return true;
        }
        boolean interrupted = false;
        try {
            for (;;) {
                try {
                    return done.await(deadline.leftMs(Long.MAX_VALUE), TimeUnit.MILLISECONDS);
                } catch (InterruptedException later) {
                    interrupted = true;
                }
            }
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private void run() {
        try {
            logAll(-1, cancel);
            // A cancelled poll leaves events in the stream.
            logAll(0, 0);
        } finally {
            release();
        }
    }

    /** Logs events until a poll times out, is cancelled or finds the manager closed. */
    private void logAll(long timeoutMs, long token) {
        List<KlogEvent> events;
        do {
            try {
                events = EventStream.poll(stream, timeoutMs, token);
            } catch (KlogException ended) {
                return;
            }
            events.forEach(this::log);
        } while (!events.isEmpty());
    }

    private void log(KlogEvent event) {
        // Of a reader's repairs, only that of a committed offset has an effect outside its memory.
        if (readOnly && event.type() == EventType.REPAIRED && event.offset() < 0) {
            return;
        }
        logger.log(FAILURES.contains(event.type()) ? Level.SEVERE : Level.WARNING, message(event), null);
    }

    /** Formats an event as "kind: text (log=..., dir=...)", without the fields that do not apply. */
    private static String message(KlogEvent event) {
        StringJoiner fields = new StringJoiner(", ", " (", ")").setEmptyValue("");
        if (event.topicPartition() != null) {
            fields.add("log=" + event.topicPartition());
        }
        addText(fields, "dir", event.dir());
        addText(fields, "status", event.status());
        addNumber(fields, "offset", event.offset());
        addNumber(fields, "count", event.count());
        addNumber(fields, "bytes", event.bytes());
        String kind = event.type().name().toLowerCase(Locale.ROOT).replace('_', '-');
        return kind + (event.text().isEmpty() ? "" : ": " + event.text()) + fields;
    }

    private static void addText(StringJoiner fields, String name, String value) {
        if (!value.isEmpty()) {
            fields.add(name + "=" + value);
        }
    }

    private static void addNumber(StringJoiner fields, String name, long value) {
        if (value >= 0) {
            fields.add(name + "=" + value);
        }
    }

    private void release() {
        HANDLES.addAndGet(-2);
        Library.calls().eventsClose(stream);
        Library.calls().cancelClose(cancel);
        done.countDown();
    }
}
