package io.klog;

import io.klog.errors.KeyMismatchException;
import io.klog.errors.KlogTimeoutException;
import java.util.List;
import java.util.function.Function;
import java.util.function.Supplier;

/** Collects the gets, sends and acknowledgements of {@link Store#update}. Not thread-safe. */
public final class Tx {
    /**
     * The function of a transaction.
     *
     * @param <E> what it throws
     */
    @FunctionalInterface
    public interface Body<E extends Exception> {
        /**
         * Runs once, and again after each conflict.
         *
         * @param tx valid during this call
         * @throws E to store nothing
         */
        void run(Tx tx) throws E;
    }

    private final Store store;
    private final long id;
    private final Deadline deadline;
    /** Whether this run of the function has read a key, and so may have the turn with it. */
    private boolean hasRead;
    private boolean hasAck;
    /** Whether the latest read of this run timed out. */
    private boolean hasTimedOut;

    private Tx(Store store, Deadline deadline) {
        this.deadline = deadline;
        this.store = store;
        id = Call.number((calls, frame) -> calls.txnBegin(store.handle.id, frame.number(), frame.error()));
    }

    /** Applies result after the write is stored, while the transaction is still open. */
    static <T, E extends Exception> T run(Store store, Body<E> body, Deadline deadline, Function<Tx, T> result)
            throws E, InterruptedException {
        Tx tx = new Tx(store, deadline);
        try {
            while (!tx.attempt(body)) {
                StoreCall.checkInterrupt();
            }
            return result.apply(tx);
        } finally {
            Library.calls().txnClose(tx.id);
        }
    }

    List<Position> positions() {
        return Positions.read((frame, buffer, capacity, count) -> Library.calls().txnPositions(id, buffer, capacity, count, frame.error()));
    }

    /** Returns false after a conflict. */
    private <E extends Exception> boolean attempt(Body<E> body) throws E, InterruptedException {
        hasRead = false;
        hasAck = false;
        hasTimedOut = false;
        try {
            body.run(this);
        } catch (Exception failure) {
            // The failure may rest on outdated values. After a timeout, checking them would wait for the hung owner again.
            if (!(failure instanceof InterruptedException) && !hasTimedOut && discard() == Status.KEY_MISMATCH.code()) {
                return false;
            }
            throw failure;
        }
        try {
            return store.events.write(deadline, hasAck, (calls, frame, call) -> calls.txnCommit(id, 0, call, frame.error()), frame -> true);
        } catch (KeyMismatchException conflict) {
            return false;
        }
    }

    /** Only a run's first read queues with those that wait for a turn. A later one could be queuing behind its own waiters. */
    private <T> T read(Topic topic, byte[] key, Function<Backend, T> read) {
        if (hasRead) {
            return askOwner(() -> read.apply(Library.parkingCalls(VirtualThreadCalls.isCurrentVirtual())));
        }
        hasRead = true;
        return askOwner(() -> store.keyGates.read(topic, key, deadline,
                () -> store.firstReads.run(deadline, () -> read.apply(Library.calls()))));
    }

    /** Notes a timeout here, because the function may wrap the exception. */
    private <T> T askOwner(Supplier<T> read) {
        hasTimedOut = false;
        try {
            return read.get();
        } catch (KlogTimeoutException timeout) {
            hasTimedOut = true;
            throw timeout;
        }
    }

    private int discard() {
        Frame frame = Frame.take();
        try {
            return Library.calls().txnCommit(id, Layout.TXN_DISCARD, StoreCall.in(frame, deadline), 0);
        } finally {
            frame.give();
        }
    }

    /**
     * As {@link Topic#get(byte[])}, and sees the transaction's own sends.
     *
     * @param topic a table or a history
     * @param key the key
     * @return the record; null if the key is absent
     */
    public Message get(Topic topic, byte[] key) {
        checkSame(topic.store);
        return read(topic, key, calls -> new MessageReader(store, (frame, call, out, buffer) -> calls.txnGetPacked(id,
                frame.put(topic.name()), frame.length(), frame.put(key), key.length, call, out, buffer.address, buffer.capacity(),
                frame.error())).get(deadline));
    }

    /**
     * As {@link #get(Topic, byte[])}, for a key in UTF-8.
     *
     * @param topic a table or a history
     * @param key the key
     * @return the record; null if the key is absent
     */
    public Message get(Topic topic, String key) {
        return get(topic, StoreCall.utf8(key));
    }

    /**
     * As {@link Topic#readKey(byte[])}. If the key gets another record before the commit, the body runs again. It returns only
     * stored records, and not the transaction's own sends.
     *
     * @param topic a history
     * @param key the key
     * @return the records; empty if the key has none
     */
    public List<Message> readKey(Topic topic, byte[] key) {
        return readKey(topic, key, 0, Integer.MAX_VALUE);
    }

    /**
     * As {@link #readKey(Topic, byte[])}, for a key in UTF-8.
     *
     * @param topic a history
     * @param key the key
     * @return the records; empty if the key has none
     */
    public List<Message> readKey(Topic topic, String key) {
        return readKey(topic, StoreCall.utf8(key));
    }

    /**
     * As {@link #readKey(Topic, byte[])}, for the first records from an offset on.
     *
     * @param topic a history
     * @param key the key
     * @param start the lowest offset; 0 for the first record
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKey(Topic topic, byte[] key, long start, int limit) {
        return readKey(topic, key, start, Pages.Direction.FORWARD, limit);
    }

    /**
     * As {@link #readKey(Topic, byte[], long, int)}, for a key in UTF-8.
     *
     * @param topic a history
     * @param key the key
     * @param start the lowest offset; 0 for the first record
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKey(Topic topic, String key, long start, int limit) {
        return readKey(topic, StoreCall.utf8(key), start, limit);
    }

    private List<Message> readKey(Topic topic, byte[] key, long start, Pages.Direction direction, int limit) {
        checkSame(topic.store);
        return read(topic, key, calls -> Pages.ofKey(calls, topic, id, key, start, direction).take(limit, deadline));
    }

    /**
     * As {@link Topic#readKeyReverse(byte[], long, int)}, with the condition of {@link #readKey(Topic, byte[])}.
     *
     * @param topic a history
     * @param key the key
     * @param before {@link Long#MAX_VALUE} to start at the latest record; to continue, the offset of the last record returned
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKeyReverse(Topic topic, byte[] key, long before, int limit) {
        return readKey(topic, key, before, Pages.Direction.REVERSE, limit);
    }

    /**
     * As {@link #readKeyReverse(Topic, byte[], long, int)}, for a key in UTF-8.
     *
     * @param topic a history
     * @param key the key
     * @param before {@link Long#MAX_VALUE} to start at the latest record; to continue, the offset of the last record returned
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKeyReverse(Topic topic, String key, long before, int limit) {
        return readKeyReverse(topic, StoreCall.utf8(key), before, limit);
    }

    /**
     * Adds a record.
     *
     * @param topic its topic
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     */
    public void send(Topic topic, byte[] key, byte[] value) {
        sendAll(topic, RecordBatchBuilder.of(key, value));
    }

    /**
     * Adds a record of text in UTF-8.
     *
     * @param topic its topic
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     */
    public void send(Topic topic, String key, String value) {
        send(topic, StoreCall.utf8(key), StoreCall.utf8(value));
    }

    /**
     * Adds copies of records.
     *
     * @param topic their topic
     * @param records the records, with their headers and timestamps
     */
    public void sendAll(Topic topic, RecordBatchBuilder records) {
        checkSame(topic.store);
        Call.run((calls, frame) -> calls.txnSendPacked(id, frame.put(topic.name()), frame.length(), records.packed(frame),
                records.sizeInBytes(), frame.error()));
    }

    /**
     * Adds a record, as for {@link Topic#sendUnique(byte[], byte[])}. The commit decides whether it is stored.
     *
     * @param topic a queue
     * @param key required
     * @param value the job's value
     */
    public void sendUnique(Topic topic, byte[] key, byte[] value) {
        sendUnique(topic, RecordBatchBuilder.of(key, value));
    }

    /**
     * As {@link #sendUnique(Topic, byte[], byte[])}, for text in UTF-8.
     *
     * @param topic a queue
     * @param key required
     * @param value the job's value
     */
    public void sendUnique(Topic topic, String key, String value) {
        sendUnique(topic, StoreCall.utf8(key), StoreCall.utf8(value));
    }

    /**
     * As {@link #sendUnique(Topic, byte[], byte[])}, with headers.
     *
     * @param topic a queue
     * @param record one record with a key
     */
    public void sendUnique(Topic topic, RecordBatchBuilder record) {
        checkSame(topic.store);
        Call.run((calls, frame) -> calls.txnSendUniquePacked(id, frame.put(topic.name()), frame.length(), record.packed(frame),
                record.sizeInBytes(), frame.error()));
    }

    /**
     * As {@link Topic#sendLater(byte[], byte[], When, String)}. If the result no longer holds at the commit, the body runs again.
     *
     * @param topic its topic
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     * @param when its time, or the rule of a schedule
     * @param sendId replaces the pending send of this id; may be null except for a schedule
     * @return whether a send of this id was pending
     */
    public boolean sendLater(Topic topic, byte[] key, byte[] value, When when, String sendId) {
        return sendLater(topic, RecordBatchBuilder.of(key, value), when, sendId);
    }

    /**
     * As {@link #sendLater(Topic, byte[], byte[], When, String)}, for text in UTF-8.
     *
     * @param topic its topic
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     * @param when its time, or the rule of a schedule
     * @param sendId replaces the pending send of this id; may be null except for a schedule
     * @return whether a send of this id was pending
     */
    public boolean sendLater(Topic topic, String key, String value, When when, String sendId) {
        return sendLater(topic, StoreCall.utf8(key), StoreCall.utf8(value), when, sendId);
    }

    /**
     * As {@link #sendLater(Topic, byte[], byte[], When, String)}, with headers.
     *
     * @param topic its topic
     * @param record one record without a timestamp
     * @param when its time, or the rule of a schedule
     * @param sendId replaces the pending send of this id; may be null except for a schedule
     * @return whether a send of this id was pending
     */
    public boolean sendLater(Topic topic, RecordBatchBuilder record, When when, String sendId) {
        checkSame(topic.store);
        return askOwner(() -> Call.number((calls, frame) -> calls.txnSendLaterPacked(id, frame.put(topic.name()), frame.length(),
                record.packed(frame), record.sizeInBytes(), when.in(frame, sendId), StoreCall.in(frame, deadline), frame.number(),
                frame.error()))) != 0;
    }

    /**
     * As {@link Topic#cancelSend(String)}. If the send is made before the commit, the body runs again.
     *
     * @param topic its topic
     * @param sendId its id
     * @return false if none of this id is pending: it is too late
     */
    public boolean cancelSend(Topic topic, String sendId) {
        checkSame(topic.store);
        return askOwner(() -> Call.number((calls, frame) -> calls.txnCancelSend(id, frame.put(topic.name()), frame.length(),
                frame.put(sendId), frame.length(), StoreCall.in(frame, deadline), frame.number(), frame.error()))) != 0;
    }

    /**
     * Adds an acknowledgement. The update throws {@link io.klog.errors.NotHeldException} if the record is finished or no longer
     * held.
     *
     * @param message the record
     */
    public void ack(Message message) {
        checkSame(message.store);
        Call.run((calls, frame) -> calls.txnAck(id, message.in(frame), frame.error()));
        hasAck = true;
    }

    private void checkSame(Store other) {
        if (other != store) {
            throw new IllegalArgumentException("the topic or message belongs to another Store than the transaction");
        }
    }
}
