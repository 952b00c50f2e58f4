package io.klog;

import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.concurrent.locks.ReentrantLock;

/** Receives the records of a {@link Topic}. */
public final class Subscription implements Iterable<Message>, AutoCloseable {
    final String topicName;
    private final Store store;
    private final Signal records;
    /** One receiver waits at a time, so that a record does not wake every worker. */
    private final ReentrantLock turn = new ReentrantLock();
    private final Handle handle;

    Subscription(Topic topic, long id) {
        topicName = topic.name();
        store = topic.store;
        records = store.events.records(topic.name());
        handle = new Handle(this, id, store.subscriptions, subscription -> Library.calls().subscriptionClose(subscription));
    }

    /**
     * Waits for the next record.
     *
     * @return the record; null after the last one with {@link SubscribeOptions#stopAtEnd}
     * @throws InterruptedException if the thread is interrupted
     */
    public Message receive() throws InterruptedException {
        return receive(null);
    }

    /**
     * As {@link #receive()}, with a timeout.
     *
     * @param timeout null for no limit
     * @return the record; null also at the timeout
     * @throws InterruptedException if the thread is interrupted
     */
    public Message receive(Duration timeout) throws InterruptedException {
        return receive(Deadline.in(timeout), null);
    }

    /**
     * Waits for the next record, and returns it with those that are ready. A batch has at most 1024 records and about 256 KiB, or
     * one larger record. {@link Message#ackMany} acknowledges it.
     *
     * <p>For a worker, each record starts an attempt. So does a ready record that does not fit; the next receive returns it.
     *
     * @param max the most records; at least 1
     * @return the records; empty after the last one with {@link SubscribeOptions#stopAtEnd}
     * @throws InterruptedException if the thread is interrupted
     */
    public List<Message> receiveMany(int max) throws InterruptedException {
        return receiveMany(max, null);
    }

    /**
     * As {@link #receiveMany(int)}, with a timeout.
     *
     * @param max the most records; at least 1
     * @param timeout null for no limit
     * @return the records; empty also at the timeout
     * @throws InterruptedException if the thread is interrupted
     */
    public List<Message> receiveMany(int max, Duration timeout) throws InterruptedException {
        PageReader reader = new PageReader(store, max, (frame, call) -> (out, most, buffer, capacity) ->
                Library.calls().subscriptionReceivePacked(handle.id, call, out, most, buffer, capacity, frame.error()));
        await(reader, Deadline.in(timeout), null);
        return reader.messages;
    }

    Message receive(Deadline deadline, CancelToken stop) throws InterruptedException {
        MessageReader reader = new MessageReader(store, (frame, call, out, buffer) ->
                Library.calls().subscriptionReceivePacked(handle.id, call, out, 1, buffer.address, buffer.capacity(), frame.error()));
        await(reader, deadline, stop);
        return reader.message;
    }

    /** Acknowledges a worker's job. Returns its next one, or null if none can start at once. */
    Message ackAndReceive(Message job) {
        Frame frame = Frame.take();
        try {
            DirectBuffer buffer = frame.bulk(MessageReader.BUFFER_BYTES);
            frame.check(Library.calls().subscriptionAckAndReceivePacked(handle.id, job.in(frame), 1, frame.out(Layout.DELIVERY_SIZE),
                    buffer.address, buffer.capacity(), frame.number(), frame.error()));
            return frame.numberValue() == 0 ? null : MessageReader.unpack(store, frame, buffer);
        } finally {
            frame.give();
        }
    }

    /** Repeats a receive until it succeeds, or until the end, the deadline or the stop. */
    private void await(StoreCall reader, Deadline deadline, CancelToken stop) throws InterruptedException {
        store.events.await(records, turn, stop, deadline, reader, (status, frame) -> {
            // Any other timeout means that the owner does not answer, which must not look like the end.
            boolean gaveUp = (status == Status.TIMED_OUT.code() || status == Status.CANCELLED.code())
                    && (deadline.passed() || stop != null && stop.signal.hasEnded());
            // The token is fired before its signal ends.
            boolean isStopped = status == Status.CANCELLED.code() && stop != null;
            if (status != Status.END.code() && !gaveUp && !isStopped) {
                frame.check(status);
            }
            return null;
        });
    }

    /**
     * Iterates with {@link #receive()}. An interrupt stays set, and throws {@link io.klog.errors.KlogCancelledException}.
     *
     * @return an iterator that continues from the subscription's position
     */
    @Override
    public Iterator<Message> iterator() {
        return new Iterator<Message>() {
            private Message next;

            @Override
            public boolean hasNext() {
                try {
                    next = next != null ? next : receive();
                } catch (InterruptedException interrupted) {
                    Thread.currentThread().interrupt();
                    throw Failure.of(Status.CANCELLED.code());
                }
                return next != null;
            }

            @Override
            public Message next() {
                if (!hasNext()) {
                    throw new NoSuchElementException();
                }
                Message message = next;
                next = null;
                return message;
            }
        };
    }

    /**
     * Leaves the group. Unacknowledged records are delivered again, at no cost of an attempt. Waiting calls throw {@link
     * io.klog.errors.KlogClosedException}.
     */
    @Override
    public void close() {
        handle.close();
    }
}
