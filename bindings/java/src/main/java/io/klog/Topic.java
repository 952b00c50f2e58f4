package io.klog;

import java.time.Duration;
import java.util.List;
import java.util.Objects;

/** A topic of a {@link Store}. It needs no closing. */
public final class Topic {
    /** Runs one job of {@link Topic#work} or {@link Topic#drain}. */
    @FunctionalInterface
    public interface Handler {
        /**
         * Returning acknowledges the job. The handler may also answer itself, with {@link Message#reject}, {@link
         * Message#postpone} or {@link Tx#ack}.
         *
         * @param job the record
         * @throws Exception to retry the job, or after the last attempt make it a dead letter; a full store costs no attempt
         */
        void handle(Message job) throws Exception;
    }

    final Store store;
    private final String name;

    Topic(Store store, String name) {
        this.store = store;
        this.name = name;
    }

    /**
     * The topic's name.
     *
     * @return the name
     */
    public String name() {
        return name;
    }

    /**
     * Stores a record durably, and waits while the store is full.
     *
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     * @return where it is stored
     * @throws io.klog.errors.LogFullException if nothing can free space
     * @throws io.klog.errors.OutcomeUnknownException if the record may be stored; after any other exception it is not
     * @throws InterruptedException if the thread is interrupted; in a full store, its cause says what holds the space
     */
    public Position send(byte[] key, byte[] value) throws InterruptedException {
        return send(key, value, null);
    }

    /**
     * As {@link #send(byte[], byte[])}, for text in UTF-8.
     *
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     * @return where it is stored
     * @throws InterruptedException if the thread is interrupted
     */
    public Position send(String key, String value) throws InterruptedException {
        return send(StoreCall.utf8(key), StoreCall.utf8(value));
    }

    /**
     * As {@link #send(byte[], byte[])}, with a limit on the wait for space.
     *
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     * @param timeout null for no limit
     * @return where it is stored
     * @throws io.klog.errors.LogFullException at the timeout
     * @throws InterruptedException if the thread is interrupted
     */
    public Position send(byte[] key, byte[] value, Duration timeout) throws InterruptedException {
        return sendAll(RecordBatchBuilder.of(key, value), timeout).get(0);
    }

    /**
     * As {@link #send(byte[], byte[], Duration)}, for any number of records. It stores all of them or none.
     *
     * @param records the records, with their headers and timestamps
     * @param timeout null for no limit
     * @return where each is stored
     * @throws InterruptedException if the thread is interrupted
     */
    public List<Position> sendAll(RecordBatchBuilder records, Duration timeout) throws InterruptedException {
        return SendCalls.all(this, records, timeout);
    }

    /**
     * Stores a job in a queue, unless one of its key is still to start: waiting or delayed in every group. Either way, a job of that
     * key will start after the call. A dropped value is lost, so let the handler read the current data. It waits and fails as a send does.
     *
     * @param key required
     * @param value the job's value
     * @return whether the record is stored
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean sendUnique(byte[] key, byte[] value) throws InterruptedException {
        return sendUnique(RecordBatchBuilder.of(key, value), null);
    }

    /**
     * As {@link #sendUnique(byte[], byte[])}, for text in UTF-8.
     *
     * @param key required
     * @param value the job's value
     * @return whether the record is stored
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean sendUnique(String key, String value) throws InterruptedException {
        return sendUnique(StoreCall.utf8(key), StoreCall.utf8(value));
    }

    /**
     * As {@link #sendUnique(byte[], byte[])}, with headers and a limit on the wait for space.
     *
     * @param record one record with a key
     * @param timeout null for no limit
     * @return whether the record is stored
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean sendUnique(RecordBatchBuilder record, Duration timeout) throws InterruptedException {
        return SendCalls.unique(this, record, timeout);
    }

    /**
     * Durably stores a send that the store makes later, exactly once and never early, or a schedule that repeats it. Declare a
     * schedule at each start: it keeps its next time unless its rule has changed. It waits and fails as a send does.
     *
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     * @param when its time, or the rule of a schedule
     * @param id replaces the pending send of this id; may be null except for a schedule
     * @return whether a send of this id was pending
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean sendLater(byte[] key, byte[] value, When when, String id) throws InterruptedException {
        return sendLater(RecordBatchBuilder.of(key, value), when, id, null);
    }

    /**
     * As {@link #sendLater(byte[], byte[], When, String)}, for text in UTF-8.
     *
     * @param key chooses the partition; may be null except in a table
     * @param value in a table, null deletes the key
     * @param when its time, or the rule of a schedule
     * @param id replaces the pending send of this id; may be null except for a schedule
     * @return whether a send of this id was pending
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean sendLater(String key, String value, When when, String id) throws InterruptedException {
        return sendLater(StoreCall.utf8(key), StoreCall.utf8(value), when, id);
    }

    /**
     * As {@link #sendLater(byte[], byte[], When, String)}, with headers and a limit on the wait for space.
     *
     * @param record one record without a timestamp
     * @param when its time, or the rule of a schedule
     * @param id replaces the pending send of this id; may be null except for a schedule
     * @param timeout null for no limit
     * @return whether a send of this id was pending
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean sendLater(RecordBatchBuilder record, When when, String id, Duration timeout) throws InterruptedException {
        return SendCalls.later(this, record, when, id, timeout);
    }

    /**
     * Durably cancels a send for later, or a schedule.
     *
     * @param id its id
     * @return false if none of this id is pending: it is too late
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean cancelSend(String id) throws InterruptedException {
        return cancelSend(id, null);
    }

    /**
     * As {@link #cancelSend(String)}, with a timeout.
     *
     * @param id its id
     * @param timeout null for no limit
     * @return false if none of this id is pending: it is too late
     * @throws InterruptedException if the thread is interrupted
     */
    public boolean cancelSend(String id, Duration timeout) throws InterruptedException {
        return SendCalls.cancel(this, id, timeout);
    }

    /**
     * Returns the latest record of a key in a table or a history.
     *
     * @param key the key
     * @return the record; null if the key is absent
     */
    public Message get(byte[] key) {
        return get(key, null);
    }

    /**
     * As {@link #get(byte[])}, with a timeout.
     *
     * @param key the key
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the record; null if the key is absent
     */
    public Message get(byte[] key, Duration timeout) {
        return KeyCalls.get(this, key, timeout);
    }

    /**
     * As {@link #get(byte[])}, for a key in UTF-8.
     *
     * @param key the key
     * @return the record; null if the key is absent
     */
    public Message get(String key) {
        return get(StoreCall.utf8(key));
    }

    /**
     * Returns what {@link #get(byte[])} would, as soon as the key has a record. A virtual thread holds no carrier meanwhile, and records
     * of other keys do not wake it. The wait continues through a deletion of the key and through a takeover. It fails if the topic is
     * deleted, and in a read-only store.
     *
     * @param key the key
     * @param timeout null for no limit
     * @return the record; null at the timeout
     * @throws InterruptedException if the thread is interrupted
     */
    public Message waitForKey(byte[] key, Duration timeout) throws InterruptedException {
        return waitForKey(key, -1, timeout);
    }

    /**
     * As {@link #waitForKey(byte[], Duration)}, for a key in UTF-8.
     *
     * @param key the key
     * @param timeout null for no limit
     * @return the record; null at the timeout
     * @throws InterruptedException if the thread is interrupted
     */
    public Message waitForKey(String key, Duration timeout) throws InterruptedException {
        return waitForKey(key, -1, timeout);
    }

    /**
     * As {@link #waitForKey(byte[], Duration)}, for a record beyond an offset. A restore can change offsets, so do not store it.
     *
     * @param key the key
     * @param after the offset of a record that the caller has seen; -1 for any record
     * @param timeout null for no limit
     * @return the record; null at the timeout
     * @throws InterruptedException if the thread is interrupted
     */
    public Message waitForKey(byte[] key, long after, Duration timeout) throws InterruptedException {
        return KeyCalls.await(this, key, after, timeout);
    }

    /**
     * As {@link #waitForKey(byte[], long, Duration)}, for a key in UTF-8.
     *
     * @param key the key
     * @param after the offset of a record that the caller has seen; -1 for any record
     * @param timeout null for no limit
     * @return the record; null at the timeout
     * @throws InterruptedException if the thread is interrupted
     */
    public Message waitForKey(String key, long after, Duration timeout) throws InterruptedException {
        return waitForKey(StoreCall.utf8(key), after, timeout);
    }

    /**
     * Returns what {@link #get(byte[])} would for the first keys in a range, in key order. To resume, pass the last key to {@link
     * KeyRange#after(byte[])}. The messages cannot be acknowledged.
     *
     * <p>A scan blocks no writer, and is not a snapshot. It returns once each key that exists throughout it, with a record that was
     * its latest meanwhile.
     *
     * @param range null for all keys
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> scan(KeyRange range, int limit) {
        return scan(range, limit, null);
    }

    /**
     * As {@link #scan(KeyRange, int)}, with a timeout.
     *
     * @param range null for all keys
     * @param limit the most records; at least 1
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the records; fewer than limit only at the end
     */
    public List<Message> scan(KeyRange range, int limit, Duration timeout) {
        return KeyCalls.scan(this, range, Pages.Direction.FORWARD, limit, timeout);
    }

    /**
     * As {@link #scan(KeyRange, int)}, for the whole range. It reads a page at a time while the caller iterates.
     *
     * @param range null for all keys
     * @return the records; each of its iterators starts a new scan
     */
    public Iterable<Message> scan(KeyRange range) {
        return scan(range, null);
    }

    /**
     * As {@link #scan(KeyRange)}, with a timeout for each page.
     *
     * @param range null for all keys
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the records; each of its iterators starts a new scan
     */
    public Iterable<Message> scan(KeyRange range, Duration timeout) {
        return KeyCalls.scan(this, range, Pages.Direction.FORWARD, timeout);
    }

    /**
     * As {@link #scan(KeyRange, int)}, from the highest key in the range to the lowest. It continues below {@link
     * KeyRange#after(byte[])}; the other bounds select the same keys in both directions.
     *
     * @param range null for all keys
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> scanReverse(KeyRange range, int limit) {
        return scanReverse(range, limit, null);
    }

    /**
     * As {@link #scanReverse(KeyRange, int)}, with a timeout.
     *
     * @param range null for all keys
     * @param limit the most records; at least 1
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the records; fewer than limit only at the end
     */
    public List<Message> scanReverse(KeyRange range, int limit, Duration timeout) {
        return KeyCalls.scan(this, range, Pages.Direction.REVERSE, limit, timeout);
    }

    /**
     * As {@link #scanReverse(KeyRange, int)}, for the whole range. It reads a page at a time while the caller iterates.
     *
     * @param range null for all keys
     * @return the records; each of its iterators starts a new scan
     */
    public Iterable<Message> scanReverse(KeyRange range) {
        return scanReverse(range, null);
    }

    /**
     * As {@link #scanReverse(KeyRange)}, with a timeout for each page.
     *
     * @param range null for all keys
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the records; each of its iterators starts a new scan
     */
    public Iterable<Message> scanReverse(KeyRange range, Duration timeout) {
        return KeyCalls.scan(this, range, Pages.Direction.REVERSE, timeout);
    }

    /**
     * Counts the keys that {@link #scan(KeyRange)} would return, without reading their records.
     *
     * @param range null for all keys
     * @return their number
     */
    public long countKeys(KeyRange range) {
        return countKeys(range, null);
    }

    /**
     * As {@link #countKeys(KeyRange)}, with a timeout.
     *
     * @param range null for all keys
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return their number
     */
    public long countKeys(KeyRange range, Duration timeout) {
        return KeyCalls.count(this, range, timeout);
    }

    /**
     * Returns all records of a key in a history, in order, including those with a null value. The messages cannot be acknowledged.
     *
     * @param key the key
     * @return the records; empty if the key has none
     */
    public List<Message> readKey(byte[] key) {
        return readKey(key, 0, Integer.MAX_VALUE);
    }

    /**
     * As {@link #readKey(byte[])}, for a key in UTF-8.
     *
     * @param key the key
     * @return the records; empty if the key has none
     */
    public List<Message> readKey(String key) {
        return readKey(StoreCall.utf8(key));
    }

    /**
     * As {@link #readKey(byte[])}, for the first records from an offset on.
     *
     * @param key the key
     * @param start the lowest offset; 0 for the first record
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKey(byte[] key, long start, int limit) {
        return readKey(key, start, limit, null);
    }

    /**
     * As {@link #readKey(byte[], long, int)}, for a key in UTF-8.
     *
     * @param key the key
     * @param start the lowest offset; 0 for the first record
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKey(String key, long start, int limit) {
        return readKey(StoreCall.utf8(key), start, limit);
    }

    /**
     * As {@link #readKey(byte[], long, int)}, with a timeout.
     *
     * @param key the key
     * @param start the lowest offset; 0 for the first record
     * @param limit the most records; at least 1
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKey(byte[] key, long start, int limit, Duration timeout) {
        return KeyCalls.read(this, key, start, Pages.Direction.FORWARD, limit, timeout);
    }

    /**
     * As {@link #readKey(byte[])}, for the last records below an offset, the latest first.
     *
     * @param key the key
     * @param before {@link Long#MAX_VALUE} to start at the latest record; to continue, the offset of the last record returned
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKeyReverse(byte[] key, long before, int limit) {
        return readKeyReverse(key, before, limit, null);
    }

    /**
     * As {@link #readKeyReverse(byte[], long, int)}, for a key in UTF-8.
     *
     * @param key the key
     * @param before {@link Long#MAX_VALUE} to start at the latest record; to continue, the offset of the last record returned
     * @param limit the most records; at least 1
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKeyReverse(String key, long before, int limit) {
        return readKeyReverse(StoreCall.utf8(key), before, limit);
    }

    /**
     * As {@link #readKeyReverse(byte[], long, int)}, with a timeout.
     *
     * @param key the key
     * @param before {@link Long#MAX_VALUE} to start at the latest record; to continue, the offset of the last record returned
     * @param limit the most records; at least 1
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the records; fewer than limit only at the end
     */
    public List<Message> readKeyReverse(byte[] key, long before, int limit, Duration timeout) {
        return KeyCalls.read(this, key, before, Pages.Direction.REVERSE, limit, timeout);
    }

    /**
     * Returns for each partition the offset after its last record. That covers every send that has returned before the call.
     *
     * @return the ends, by partition
     */
    public List<Position> endOffsets() {
        return endOffsets(null);
    }

    /**
     * As {@link #endOffsets()}, with a timeout.
     *
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the ends, by partition
     */
    public List<Position> endOffsets(Duration timeout) {
        return Positions.read((frame, buffer, capacity, count) -> Library.calls().storeEndOffsets(store.handle.id, frame.put(name),
                frame.length(), StoreCall.in(frame, timeout), buffer, capacity, count, frame.error()));
    }

    /**
     * Reads the topic from the position of a group, which is created if necessary. A group has one active member, which receives
     * each partition in order; others wait until it closes.
     *
     * @param group null for a plain reader, which acknowledges nothing
     * @return the subscription, which the caller must close
     */
    public Subscription subscribe(String group) {
        return subscribe(group, null);
    }

    /**
     * As {@link #subscribe(String)}, with options.
     *
     * @param group null for a plain reader
     * @param options null for the defaults
     * @return the subscription, which the caller must close
     */
    public Subscription subscribe(String group, SubscribeOptions options) {
        return subscribe(group, options, null);
    }

    /**
     * As {@link #subscribe(String, SubscribeOptions)}, with a timeout.
     *
     * @param group null for a plain reader
     * @param options null for the defaults
     * @param timeout limits the wait for the owner process; null for no limit
     * @return the subscription, which the caller must close
     */
    public Subscription subscribe(String group, SubscribeOptions options, Duration timeout) {
        return SubscribeCalls.subscribe(this, group, options, timeout);
    }

    /**
     * Runs a handler for each record, on new threads, until the calling thread is interrupted. Other processes may work in the
     * same group. Records with one key run one at a time and in order.
     *
     * <p>Running jobs are finished, not interrupted; only their waits for space end. Failed attempts are logged to the
     * store's logger at a bounded rate, and the first exception of each class with its stack trace.
     *
     * <p>Until the handler returns, the threads that it starts send as it does. For a thread pool, see {@link Message#executor}.
     *
     * <p>A handler is interrupted at its {@link SubscribeOptions#timeLimit}, and when another thread or process retries or discards
     * its job. If it still runs a second later, another thread replaces it. If 16 more handlers hang after their time limit than there
     * are workers, the call fails with {@link Status#TIMED_OUT}. A failure after the call was told to stop makes no dead letter.
     *
     * @param group the group
     * @param workers the number of threads
     * @param handler runs one job
     * @throws InterruptedException once the running jobs are finished
     */
    public void work(String group, int workers, Handler handler) throws InterruptedException {
        work(group, workers, handler, null, null);
    }

    /**
     * As {@link #work(String, int, Handler)}, with options.
     *
     * @param group the group
     * @param workers the number of threads
     * @param handler runs one job
     * @param options null for the defaults
     * @throws InterruptedException once the running jobs are finished
     */
    public void work(String group, int workers, Handler handler, SubscribeOptions options) throws InterruptedException {
        work(group, workers, handler, options, null);
    }

    /**
     * As {@link #work(String, int, Handler)}, and a token makes it finish the running jobs and return normally.
     *
     * @param group the group
     * @param workers the number of threads
     * @param handler runs one job
     * @param options null for the defaults
     * @param cancel may be null
     * @throws InterruptedException once the running jobs are finished
     */
    public void work(String group, int workers, Handler handler, SubscribeOptions options, CancelToken cancel)
            throws InterruptedException {
        SubscribeCalls.work(this, group, workers, handler, options, cancel);
    }

    /**
     * For tests: runs the jobs that are due on the calling thread, including those that they send to this topic. It waits for no
     * retry and no send for later.
     *
     * @param group the group
     * @param handler runs one job
     * @return the number of jobs
     * @throws Exception the handler's first exception or error, which has the same effect on its job as in {@link #work}
     */
    public long drain(String group, Handler handler) throws Exception {
        return drain(group, handler, null);
    }

    /**
     * As {@link #drain(String, Handler)}, with options. Their time limit is ignored.
     *
     * @param group the group
     * @param handler runs one job
     * @param options null for the defaults
     * @return the number of jobs
     * @throws Exception the handler's first exception or error
     */
    public long drain(String group, Handler handler, SubscribeOptions options) throws Exception {
        return Drain.run(this, group, handler, options);
    }

    /**
     * Returns the queue of the records that a group's workers gave up on. Headers give each record's origin and last error.
     *
     * @param group the group
     * @return the queue; subscribe without a group to read it
     */
    public Topic deadLetters(String group) {
        return new Topic(store, name + ".dead." + Objects.requireNonNull(group, "group"));
    }

    /**
     * Puts a group's dead letters back for its workers, with new attempts.
     *
     * @param group the group
     * @return their number
     */
    public long requeue(String group) {
        return requeue(group, null);
    }

    /**
     * As {@link #requeue(String)}, with a timeout.
     *
     * @param group the group
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return their number
     */
    public long requeue(String group, Duration timeout) {
        return Call.number((calls, frame) -> calls.storeRequeue(store.handle.id, frame.put(name), frame.length(), frame.put(group),
                frame.length(), StoreCall.in(frame, timeout), frame.number(), frame.error()));
    }

    /**
     * Deletes a group, so that a queue no longer keeps records for it. Its dead letters stay, and its subscriptions fail.
     *
     * @param group the group
     */
    public void deleteGroup(String group) {
        deleteGroup(group, null);
    }

    /**
     * As {@link #deleteGroup(String)}, with a timeout.
     *
     * @param group the group
     * @param timeout limits the wait for the owner process; null for 30 seconds
     */
    public void deleteGroup(String group, Duration timeout) {
        Call.run((calls, frame) -> calls.storeDeleteGroup(store.handle.id, frame.put(name), frame.length(), frame.put(group),
                frame.length(), StoreCall.in(frame, timeout), frame.error()));
    }

    /**
     * Lists a page of jobs.
     *
     * @param filter selects them
     * @param after null, or the {@link JobPage#next} of the previous page
     * @param limit the most jobs
     * @return the page
     */
    public JobPage listJobs(JobFilter filter, String after, int limit) {
        return listJobs(filter, after, limit, null);
    }

    /**
     * As {@link #listJobs(JobFilter, String, int)}, with a timeout.
     *
     * @param filter selects them
     * @param after null, or the {@link JobPage#next} of the previous page
     * @param limit the most jobs
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return the page
     */
    public JobPage listJobs(JobFilter filter, String after, int limit, Duration timeout) {
        return new JobPage(Store.text(timeout, (frame, call) -> {
            long selected = filter.in(frame);
            return (buffer, capacity, needed) -> Library.calls().storeListJobs(store.handle.id, frame.put(name), frame.length(),
                    selected, StoreCall.terminated(frame, after), Math.max(limit, 0), call, buffer, capacity, needed, frame.error());
        }));
    }

    /**
     * Durably makes the selected jobs due now. A scheduled send is made, a delayed job stops waiting, and a dead one gets new
     * attempts. A schedule is affected only by its id, and a running job by its id or state.
     *
     * @param filter needs a state, a key or an id
     * @return their number
     */
    public long retryJobs(JobFilter filter) {
        return retryJobs(filter, null);
    }

    /**
     * As {@link #retryJobs(JobFilter)}, with a timeout.
     *
     * @param filter needs a state, a key or an id
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return their number
     */
    public long retryJobs(JobFilter filter, Duration timeout) {
        return RunningJob.sparingOwnJob(() -> Call.number((calls, frame) -> calls.storeRetryJobs(store.handle.id, frame.put(name),
                frame.length(), filter.in(frame), StoreCall.in(frame, timeout), frame.number(), frame.error())));
    }

    /**
     * Durably finishes jobs without running them. It selects them as {@link #retryJobs(JobFilter)} does, and also waiting ones.
     *
     * @param filter needs a state, a key or an id
     * @return their number
     */
    public long discardJobs(JobFilter filter) {
        return discardJobs(filter, null);
    }

    /**
     * As {@link #discardJobs(JobFilter)}, with a timeout.
     *
     * @param filter needs a state, a key or an id
     * @param timeout limits the wait for the owner process; null for 30 seconds
     * @return their number
     */
    public long discardJobs(JobFilter filter, Duration timeout) {
        return RunningJob.sparingOwnJob(() -> Call.number((calls, frame) -> calls.storeDiscardJobs(store.handle.id, frame.put(name),
                frame.length(), filter.in(frame), StoreCall.in(frame, timeout), frame.number(), frame.error())));
    }

    /**
     * Durably stops the deliveries to a group. Its members can still answer the records that they have.
     *
     * @param group the group
     */
    public void pauseGroup(String group) {
        pauseGroup(group, null);
    }

    /**
     * As {@link #pauseGroup(String)}, with a timeout.
     *
     * @param group the group
     * @param timeout limits the wait for the owner process; null for 30 seconds
     */
    public void pauseGroup(String group, Duration timeout) {
        setPaused(group, 1, timeout);
    }

    /**
     * Undoes {@link #pauseGroup(String)}.
     *
     * @param group the group
     */
    public void resumeGroup(String group) {
        resumeGroup(group, null);
    }

    /**
     * As {@link #resumeGroup(String)}, with a timeout.
     *
     * @param group the group
     * @param timeout limits the wait for the owner process; null for 30 seconds
     */
    public void resumeGroup(String group, Duration timeout) {
        setPaused(group, 0, timeout);
    }

    private void setPaused(String group, int paused, Duration timeout) {
        Call.run((calls, frame) -> calls.storePauseGroup(store.handle.id, frame.put(name), frame.length(), frame.put(group),
                frame.length(), paused, StoreCall.in(frame, timeout), frame.error()));
    }

    /**
     * Renames a group that has no members, with its offsets, jobs and dead letters. After a crash, repeat the call.
     *
     * @param group the group
     * @param to its new name
     */
    public void renameGroup(String group, String to) {
        renameGroup(group, to, null);
    }

    /**
     * As {@link #renameGroup(String, String)}, with a timeout.
     *
     * @param group the group
     * @param to its new name
     * @param timeout limits the wait for the owner process; null for 30 seconds
     */
    public void renameGroup(String group, String to, Duration timeout) {
        Call.run((calls, frame) -> calls.storeRenameGroup(store.handle.id, frame.put(name), frame.length(), frame.put(group),
                frame.length(), frame.put(to), frame.length(), StoreCall.in(frame, timeout), frame.error()));
    }

    @Override
    public String toString() {
        return "Topic(" + name + ")";
    }
}
