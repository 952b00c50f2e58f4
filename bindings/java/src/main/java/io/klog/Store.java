package io.klog;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BiFunction;

/**
 * A directory of durable queues, rings, histories and tables. Several processes may open it at once.
 *
 * <p>A store, its topics, subscriptions and messages are thread-safe, even against a concurrent close. Waits for records or
 * space are interruptible. No wait holds the carrier of a virtual thread.
 */
public final class Store implements AutoCloseable {
    final Handle handle;
    final Handle.Children subscriptions = new Handle.Children();
    final StoreEvents events;
    final KeyGates keyGates = new KeyGates();
    final Admission lookups = Admission.ofVirtualThreads(Admission.READS_MAX);
    /** For the first reads of transactions, which may wait for a turn. */
    final Admission firstReads = Admission.ofVirtualThreads(Admission.READS_MAX);
    final KlogLogger logger;
    private final ReentrantLock closing = new ReentrantLock();

    private Store(long id, StoreOptions options) {
        logger = Loggers.of(options.logger);
        handle = new Handle(this, id, null, store -> Call.run((calls, frame) -> calls.storeClose(store, frame.error())));
        try {
            events = new StoreEvents(id, options.logWarnings ? logger : null);
        } catch (OutOfMemoryError noThread) {
            handle.close();
            throw noThread;
        }
    }

    /**
     * Opens a store, which is created and recovered as necessary.
     *
     * @param dir its directory
     * @return the store, which the caller must close
     * @throws InterruptedException if the thread is interrupted
     */
    public static Store open(Path dir) throws InterruptedException {
        return open(dir, null);
    }

    /**
     * Opens a store with options.
     *
     * @param dir its directory
     * @param options null for the defaults
     * @return the store, which the caller must close
     * @throws InterruptedException if the thread is interrupted
     */
    public static Store open(Path dir, StoreOptions options) throws InterruptedException {
        StoreOptions with = options == null ? new StoreOptions() : options;
        byte[] path = PathBytes.of(dir);
        long id = StoreCall.interruptibly(with.openTimeout, (calls, frame, call) ->
                calls.storeOpen(frame.put(path), frame.length(), with.in(frame), call, frame.number(), frame.error()));
        return new Store(id, with);
    }

    /**
     * Declares a topic, which is created if necessary. Call it at each start.
     *
     * @param name its name
     * @param kind its kind, which cannot change
     * @return the topic
     */
    public Topic topic(String name, TopicKind kind) {
        return topic(name, kind, null);
    }

    /**
     * Creates a topic, or changes what the options state.
     *
     * @param name its name
     * @param kind its kind
     * @param options null to change nothing
     * @return the topic
     * @throws io.klog.errors.InvalidConfigurationException if it has another kind or partition count
     */
    public Topic topic(String name, TopicKind kind, TopicOptions options) {
        return topic(name, kind, options, null);
    }

    /**
     * As {@link #topic(String, TopicKind, TopicOptions)}, with a timeout.
     *
     * @param name its name
     * @param kind its kind
     * @param options null to change nothing
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the topic
     */
    public Topic topic(String name, TopicKind kind, TopicOptions options, Duration timeout) {
        Call.run((calls, frame) -> calls.storeDeclare(handle.id, frame.put(name), frame.length(), kind.code,
                options == null ? 0 : options.in(frame), StoreCall.in(frame, timeout), frame.error()));
        return new Topic(this, name);
    }

    /**
     * Deletes a topic with its records, groups and dead letters.
     *
     * @param name its name
     */
    public void deleteTopic(String name) {
        deleteTopic(name, null);
    }

    /**
     * As {@link #deleteTopic(String)}, with a timeout.
     *
     * @param name its name
     * @param timeout limits the wait for the owner process; null for 30 seconds
     */
    public void deleteTopic(String name, Duration timeout) {
        Call.run((calls, frame) -> calls.storeDeleteTopic(handle.id, frame.put(name), frame.length(), StoreCall.in(frame, timeout),
                frame.error()));
    }

    /**
     * Runs a function, and stores what it sends and acknowledges as one atomic write. If a key that it got has changed
     * meanwhile, it runs again, so it should have no other effects. The write waits and fails as {@link Topic#send(byte[],
     * byte[])} does.
     *
     * @param <E> what the function throws
     * @param body the function
     * @throws E if the function does; nothing is stored then
     * @throws InterruptedException if the thread is interrupted
     */
    public <E extends Exception> void update(Tx.Body<E> body) throws E, InterruptedException {
        update(body, null);
    }

    /**
     * As {@link #update(Tx.Body)}, with a limit on the waits for space and for the owner process.
     *
     * @param <E> what the function throws
     * @param body the function
     * @param timeout null for no limit
     * @throws E if the function does; nothing is stored then
     * @throws InterruptedException if the thread is interrupted
     */
    public <E extends Exception> void update(Tx.Body<E> body, Duration timeout) throws E, InterruptedException {
        Tx.run(this, body, Deadline.in(timeout), tx -> null);
    }

    /**
     * As {@link #update(Tx.Body)}, and returns where the records are stored. Sends for later have no position, and a
     * dropped unique send has the offset -1.
     *
     * @param <E> what the function throws
     * @param body the function
     * @return the positions, in the order in which the last run of the function sent the records
     * @throws E if the function does; nothing is stored then
     * @throws InterruptedException if the thread is interrupted
     */
    public <E extends Exception> List<Position> updateWithPositions(Tx.Body<E> body) throws E, InterruptedException {
        return updateWithPositions(body, null);
    }

    /**
     * As {@link #updateWithPositions(Tx.Body)}, with a limit on the waits for space and for the owner process.
     *
     * @param <E> what the function throws
     * @param body the function
     * @param timeout null for no limit
     * @return the positions, in the order in which the last run of the function sent the records
     * @throws E if the function does; nothing is stored then
     * @throws InterruptedException if the thread is interrupted
     */
    public <E extends Exception> List<Position> updateWithPositions(Tx.Body<E> body, Duration timeout) throws E, InterruptedException {
        return Tx.run(this, body, Deadline.in(timeout), Tx::positions);
    }

    /**
     * Lists the topics with their sizes, and their groups with their lag.
     *
     * @return a snapshot
     */
    public StoreStatus status() {
        return status(null);
    }

    /**
     * As {@link #status()}, with a timeout.
     *
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return a snapshot
     */
    public StoreStatus status(Duration timeout) {
        return new StoreStatus(text(timeout, (frame, call) -> (buffer, capacity, needed) ->
                Library.calls().storeStatus(handle.id, call, buffer, capacity, needed, frame.error())));
    }

    /**
     * Returns the metrics of the store and its logs.
     *
     * @return OpenMetrics text
     */
    public String metrics() {
        return metrics(null);
    }

    /**
     * As {@link #metrics()}, with a timeout.
     *
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return OpenMetrics text
     */
    public String metrics(Duration timeout) {
        return text(timeout, (frame, call) -> (buffer, capacity, needed) ->
                Library.calls().storeMetrics(handle.id, call, buffer, capacity, needed, frame.error()));
    }

    static String text(Duration timeout, BiFunction<Frame, Long, Frame.TextCall> call) {
        Frame frame = Frame.take();
        try {
            return frame.read(call.apply(frame, StoreCall.in(frame, timeout)));
        } finally {
            frame.give();
        }
    }

    /**
     * Copies the store, or brings an earlier backup up to date. The backup is a store that can be opened.
     *
     * @param target its directory
     * @throws InterruptedException if the thread is interrupted; the next backup completes this one
     */
    public void backup(Path target) throws InterruptedException {
        backup(target, null);
    }

    /**
     * As {@link #backup(Path)}, with options.
     *
     * @param target its directory
     * @param options null for the defaults
     * @throws InterruptedException if the thread is interrupted
     */
    public void backup(Path target, BackupOptions options) throws InterruptedException {
        backup(target, options, null);
    }

    /**
     * As {@link #backup(Path, BackupOptions)}, with a timeout.
     *
     * @param target its directory
     * @param options null for the defaults
     * @param timeout null for no limit
     * @throws InterruptedException if the thread is interrupted
     */
    public void backup(Path target, BackupOptions options, Duration timeout) throws InterruptedException {
        byte[] path = PathBytes.of(target);
        StoreCall.interruptibly(timeout, (calls, frame, call) -> calls.storeBackup(handle.id, frame.put(path), frame.length(),
                BackupOptions.flagsForStore(options), call, frame.error()));
    }

    /**
     * Checks every file of the store.
     *
     * @throws io.klog.errors.CorruptRecordException with the first corruption
     * @throws InterruptedException if the thread is interrupted
     */
    public void verify() throws InterruptedException {
        verify(null);
    }

    /**
     * As {@link #verify()}, with a timeout.
     *
     * @param timeout null for no limit
     * @throws InterruptedException if the thread is interrupted
     */
    public void verify(Duration timeout) throws InterruptedException {
        StoreCall.interruptibly(timeout, (calls, frame, call) -> calls.storeVerify(handle.id, call, frame.error()));
    }

    /**
     * Closes the store and its subscriptions. Waiting and later calls throw {@link io.klog.errors.KlogClosedException}. To let
     * running jobs finish, first cancel {@link Topic#work} and wait for it to return.
     */
    @Override
    public void close() {
        // The close would discard the warnings that are still queued.
        events.dispatch(0);
        closing.lock();
        try {
            handle.close();
        } finally {
            subscriptions.close();
            closing.unlock();
            events.join();
        }
    }
}
