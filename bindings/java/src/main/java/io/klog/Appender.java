package io.klog;

import io.klog.errors.KlogTimeoutException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;

/**
 * Combines small appends from many threads into larger batches, which share one fsync (group commit). Records reach
 * the log in ticket order.
 *
 * <p>A caller that waits for a ticket appends all pending records. For {@link #append} the appender's own thread,
 * started on first use, does so. Other records stay queued until the queue is full, {@link #flush()} is called or the
 * appender is closed, unless the manager has background threads.
 *
 * <p>Thread-safe. Closing the manager closes its appenders first.
 */
public final class Appender implements AutoCloseable {
    /** Only platform threads take the closing lock. A parked virtual thread could hold it while its waiters pin all carriers. */
    private static final CallLane APPENDS = new CallLane(VirtualThreadCalls.WIDTH);
    private static final CallLane SHUTS = new CallLane(VirtualThreadCalls.WIDTH);
    /** How long a thread waits in the library, where an interrupt cannot reach it. */
    private static final long INTERRUPT_CHECK_MS = 100;

    private final KlogManager manager;
    private final long id;
    private final Tickets tickets;
    /** Held while a future is made, so that a close knows of all of them. */
    private final ReadWriteLock closing = new ReentrantReadWriteLock();
    private final CloseLock closeLock = new CloseLock();
    private boolean closed;

    Appender(KlogManager manager, long id) {
        this.manager = manager;
        this.id = id;
        this.tickets = new Tickets(id);
    }

    /**
     * Adds records, which are copied, to be appended together and in this order; waits while the queue is full.
     *
     * @param batch the records; it may be cleared and filled again at once
     * @return their ticket, for {@link #await}; 0 for none
     */
    public long add(RecordBatchBuilder batch) {
        return add(batch, null);
    }

    /**
     * Adds records, which are copied, to be appended together and in this order.
     *
     * @param batch the records; it may be cleared and filled again at once
     * @param wait how long to wait for space in the queue; null for no limit
     * @return their ticket, for {@link #await}; 0 for none
     * @throws io.klog.errors.KlogTimeoutException if the queue stayed full
     */
    public long add(RecordBatchBuilder batch, Duration wait) {
        Frame frame = Frame.take();
        try {
            int status = Library.calls().appenderAddPacked(
                    id, batch.packed(frame), batch.sizeInBytes(), Deadline.in(wait).leftMs(), frame.number(), frame.error());
            frame.check(status);
            return frame.numberValue();
        } finally {
            frame.give();
        }
    }

    /**
     * Waits until a ticket's records are appended and, if requested, synced. The calling thread appends them unless
     * another is doing so; an append in progress is not interrupted.
     *
     * @param ticket of one of the last 16000 adds
     * @param timeout how long to wait for another thread; null is no limit
     * @return the assigned offsets
     * @throws io.klog.errors.KlogTimeoutException if the records are still queued
     * @throws io.klog.errors.KlogCancelledException if an interrupt ends the wait; the records stay queued, and the interrupt
     *     status stays set
     */
    public AppendResult await(long ticket, Duration timeout) {
        Deadline deadline = Deadline.in(timeout);
        for (;;) {
            try {
                return Tickets.await(id, ticket, deadline.leftMs(INTERRUPT_CHECK_MS));
            } catch (KlogTimeoutException stillQueued) {
                if (deadline.passed()) {
                    throw stillQueued;
                }
                if (Thread.currentThread().isInterrupted()) {
                    throw Failure.of(Status.CANCELLED.code());
                }
            }
        }
    }

    /**
     * Like {@link #add(RecordBatchBuilder)}, but returns a future. Its dependent actions run in the appender's thread
     * and block it, so use the Async methods for slow ones.
     *
     * @param batch the records; it may be cleared and filled again at once
     * @return a future of the assigned offsets, completed once the records are appended and, if requested, synced
     * @throws io.klog.errors.KlogCancelledException if the thread is interrupted while too many futures are pending; nothing was
     *     queued, and the interrupt status stays set
     */
    public CompletableFuture<AppendResult> append(RecordBatchBuilder batch) {
        tickets.reserve();
        return VirtualThreadCalls.isCurrentVirtual() ? APPENDS.run(() -> appendReserved(batch), null) : appendReserved(batch);
    }

    private CompletableFuture<AppendResult> appendReserved(RecordBatchBuilder batch) {
        CompletableFuture<AppendResult> future = null;
        closing.readLock().lock();
        try {
            if (closed) {
                throw Failure.of(Status.CLOSED.code());
            }
            future = tickets.tell(add(batch));
            return future;
        } finally {
            closing.readLock().unlock();
            if (future == null) {
                tickets.release();
            }
        }
    }

    /** Waits until all records added so far are appended. Throws the first error since the last flush. */
    public void flush() {
        flush(null);
    }

    /**
     * Waits until all records added so far are appended. Throws the first error since the last flush, including errors
     * of tickets that nobody waited for.
     *
     * @param timeout the maximum wait; null for no limit
     */
    public void flush(Duration timeout) {
        Call.run((calls, frame) -> calls.appenderFlush(id, Deadline.in(timeout).leftMs(), frame.error()));
    }

    /** Flushes and closes the appender. It is closed even if {@link #flush()} throws. Closing twice does nothing. */
    @Override
    public void close() {
        closeOnce(() -> {
            try {
                // Ends the linger, which the pending futures would otherwise wait out.
                flush();
            } finally {
                tickets.finish();
                end(0);
            }
        });
    }

    /** Closes the appender and drops the queued records. Their futures and tickets fail as closed. */
    public void discard() {
        closeOnce(() -> {
            try {
                end(Layout.CLOSE_DISCARD);
            } finally {
                tickets.finish();
            }
        });
    }

    private void closeOnce(Runnable close) {
        closeLock.run(Deadline.in(null), () -> {
            if (VirtualThreadCalls.isCurrentVirtual() ? SHUTS.run(this::shut, null) : shut()) {
                close.run();
            }
            return true;
        });
    }

    private void end(int flags) {
        try {
            Call.run((calls, frame) -> calls.appenderClose(id, flags, frame.error()));
        } finally {
            // Only now, so that a concurrent close of the manager waits for the queued records.
            manager.forget(this);
        }
    }

    private boolean shut() {
        closing.writeLock().lock();
        try {
            boolean first = !closed;
            closed = true;
            return first;
        } finally {
            closing.writeLock().unlock();
        }
    }
}
