package io.klog;

import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.ThreadFactory;

/** Options of {@link Topic#subscribe} and {@link Topic#work}. By default a plain reader or a new group starts at the oldest record. */
public final class SubscribeOptions {
    private int flags;
    private int start = Layout.START_EARLIEST;
    private long startAt;
    private int attempts;
    long timeLimitMs;
    ThreadFactory threadFactory;
    private long[] delaysMs = {};

    /** Creates the defaults. */
    public SubscribeOptions() {
    }

    /**
     * Starts after the newest record.
     *
     * @return this
     */
    public SubscribeOptions startAtEnd() {
        start = Layout.START_LATEST;
        startAt = 0;
        return this;
    }

    /**
     * Starts at an offset.
     *
     * @param offset the offset in each partition
     * @return this
     */
    public SubscribeOptions startAtOffset(long offset) {
        start = Layout.START_OFFSET;
        startAt = offset;
        return this;
    }

    /**
     * Starts at the first record with at least this timestamp.
     *
     * @param timestamp in ms since 1970
     * @return this
     */
    public SubscribeOptions startAtTime(long timestamp) {
        start = Layout.START_TIME;
        startAt = timestamp;
        return this;
    }

    /**
     * Ends after the records that the topic has now, instead of waiting. Work ends once no record is unfinished.
     *
     * @param on true to enable
     * @return this
     */
    public SubscribeOptions stopAtEnd(boolean on) {
        flags = on ? flags | Layout.SUBSCRIBE_STOP_AT_END : flags & ~Layout.SUBSCRIBE_STOP_AT_END;
        return this;
    }

    /**
     * Counts corrupt records as missed, instead of failing at them.
     *
     * @param on true to enable
     * @return this
     */
    public SubscribeOptions skipCorrupt(boolean on) {
        flags = on ? flags | Layout.SUBSCRIBE_SKIP_CORRUPT : flags & ~Layout.SUBSCRIBE_SKIP_CORRUPT;
        return this;
    }

    /**
     * Shares the group with other workers; each record then needs its own answer. {@link Topic#work} implies it.
     *
     * @param on true to enable
     * @return this
     */
    public SubscribeOptions work(boolean on) {
        flags = on ? flags | Layout.SUBSCRIBE_WORK : flags & ~Layout.SUBSCRIBE_WORK;
        return this;
    }

    /**
     * For work, sets the number of attempts before a record becomes a dead letter.
     *
     * @param count 5 by default
     * @return this
     */
    public SubscribeOptions attempts(int count) {
        if (count < 1) {
            throw new IllegalArgumentException("attempts is " + count + "; it must be at least 1");
        }
        attempts = count;
        return this;
    }

    /**
     * For work, sets the delays after failed attempts. The last one repeats.
     *
     * @param delays by default 1 s, 10 s, 2 min and 15 min
     * @return this
     */
    public SubscribeOptions delays(Duration... delays) {
        delaysMs = Arrays.stream(delays).mapToLong(StoreCall::millis).toArray();
        return this;
    }

    /**
     * For work, limits how long a worker may hold a record before the attempt counts as failed.
     *
     * @param limit null, the default, for none
     * @return this
     */
    public SubscribeOptions timeLimit(Duration limit) {
        timeLimitMs = limit == null ? 0 : StoreCall.millis(limit);
        return this;
    }

    /**
     * For {@link Topic#work}, sets what creates the workers' threads, such as {@code Thread.ofVirtual().factory()}. With a {@link
     * #timeLimit} it should create daemon threads, so that a hung handler does not keep the process alive.
     *
     * @param factory null, the default, for platform threads that are named after the topic and the group
     * @return this
     */
    public SubscribeOptions threadFactory(ThreadFactory factory) {
        threadFactory = factory;
        return this;
    }

    SubscribeOptions withoutTimeLimit() {
        SubscribeOptions copy = new SubscribeOptions();
        copy.flags = flags;
        copy.start = start;
        copy.startAt = startAt;
        copy.attempts = attempts;
        copy.threadFactory = threadFactory;
        copy.delaysMs = delaysMs;
        return copy;
    }

    long in(Frame frame, int moreFlags) {
        long options = frame.in(Layout.SUBSCRIBE_OPTIONS_SIZE);
        frame.inInt(Layout.SUBSCRIBE_OPTIONS_FLAGS, flags | moreFlags);
        frame.inInt(Layout.SUBSCRIBE_OPTIONS_START, start);
        frame.inLong(Layout.SUBSCRIBE_OPTIONS_START_AT, startAt);
        frame.inInt(Layout.SUBSCRIBE_OPTIONS_ATTEMPTS, attempts);
        frame.inLong(Layout.SUBSCRIBE_OPTIONS_TIME_LIMIT_MS, timeLimitMs);
        frame.inLong(Layout.SUBSCRIBE_OPTIONS_DELAYS_MS, frame.putAddresses(delaysMs));
        frame.inLong(Layout.SUBSCRIBE_OPTIONS_DELAY_COUNT, delaysMs.length);
        return options;
    }
}
