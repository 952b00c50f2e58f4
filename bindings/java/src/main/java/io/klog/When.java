package io.klog;

import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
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

    /**
     * As {@link #cron(String, String)}, with a ZoneId.
     *
     * @param expression such as {@code 30 7 * * MON-FRI}; Sunday is 0 or 7
     * @param zone a region, or an offset of whole hours from -12 to +14; null for UTC
     * @param none omit it; it only keeps {@code cron(expression, null)} from being ambiguous
     * @return the rule
     * @throws IllegalArgumentException for another offset
     */
    public static When cron(String expression, ZoneId zone, Void... none) {
        return cron(expression, zone == null ? null : ianaName(zone));
    }

    /**
     * Makes each firing as {@link Topic#sendUnique(byte[], byte[])} does. It needs a queue and a key.
     *
     * @return a new rule with the same times
     */
    public When unique() {
        return new When(kind | Layout.WHEN_UNIQUE, ms, cron, zone);
    }

    /** Returns null for an offset of 0, which needs no time zone database. */
    private static String ianaName(ZoneId zone) {
        if (ZoneId.getAvailableZoneIds().contains(zone.getId())) {
            return zone.getId();
        }
        int seconds = zone.getRules().getOffset(Instant.EPOCH).getTotalSeconds();
        int hours = seconds / 3600;
        if (seconds % 3600 != 0 || hours < -12 || hours > 14) {
            throw new IllegalArgumentException("the offset " + zone + " has no IANA name; use a region, such as Asia/Kolkata");
        }
        // These names count the hours west of Greenwich.
        return hours == 0 ? null : "Etc/GMT" + (hours > 0 ? "-" : "+") + Math.abs(hours);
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
