package io.klog;

import java.time.Duration;
import java.time.Instant;
import java.util.Objects;

/** Says when the store makes a send of {@link Topic#sendLater}. Times follow the wall clock. */
public final class When {
    private final int kind;
    private final long ms;
    private final String cron;
    private final String zone;

    private When(int kind, long ms, String cron, String zone) {
        this.kind = kind;
        this.ms = ms;
        this.cron = cron;
        this.zone = zone;
    }

    /**
     * Sends once, after a delay.
     *
     * @param delay at least zero
     * @return the rule
     */
    public static When after(Duration delay) {
        return new When(Layout.WHEN_AFTER, StoreCall.millis(delay), null, null);
    }

    /**
     * Sends once, at a time.
     *
     * @param time it may have passed
     * @return the rule
     */
    public static When at(Instant time) {
        return new When(Layout.WHEN_AT, time.plusNanos(999_999).toEpochMilli(), null, null);
    }

    /**
     * A schedule that sends first after an interval, and then each time that it has passed again.
     *
     * @param interval more than zero
     * @return the rule
     */
    public static When every(Duration interval) {
        return new When(Layout.WHEN_EVERY, StoreCall.millis(interval), null, null);
    }

    /**
     * A schedule by a cron expression.
     *
     * @param expression such as {@code 30 7 * * MON-FRI}; Sunday is 0 or 7
     * @param zone an IANA name, such as {@code Europe/Berlin}; null for UTC
     * @return the rule
     */
    public static When cron(String expression, String zone) {
        return new When(Layout.WHEN_CRON, 0, Objects.requireNonNull(expression, "expression"), zone);
    }

    long in(Frame frame, String id) {
        long when = frame.in(Layout.WHEN_SIZE);
        frame.inInt(Layout.WHEN_KIND, kind);
        frame.inLong(Layout.WHEN_MS, ms);
        frame.inLong(Layout.WHEN_ID, StoreCall.terminated(frame, id));
        frame.inLong(Layout.WHEN_EXPRESSION, StoreCall.terminated(frame, cron));
        frame.inLong(Layout.WHEN_ZONE, StoreCall.terminated(frame, zone));
        return when;
    }
}
