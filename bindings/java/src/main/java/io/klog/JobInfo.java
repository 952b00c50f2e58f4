package io.klog;

import java.util.Locale;

/** Describes one job of a {@link JobPage}. */
public final class JobInfo {
    private final String[] fields;

    JobInfo(String[] fields) {
        this.fields = fields;
    }

    /**
     * What selects it in a {@link JobFilter}.
     *
     * @return {@code PARTITION:OFFSET}, or the id of a scheduled send
     */
    public String id() {
        return fields[1];
    }

    /**
     * What it is waiting for.
     *
     * @return the state
     */
    public JobState state() {
        return JobState.valueOf(fields[2].toUpperCase(Locale.ROOT));
    }

    /**
     * The key of its record.
     *
     * @return may be null
     */
    public byte[] key() {
        return data(fields[3]);
    }

    /**
     * The first 1,024 bytes of its value.
     *
     * @return may be null
     */
    public byte[] value() {
        return data(fields[4]);
    }

    /**
     * The attempts that have started.
     *
     * @return their number
     */
    public long attempts() {
        return Lines.number(fields[5]);
    }

    /**
     * When it is sent or tried again, or when its time limit ends.
     *
     * @return in ms since 1970; -1 for none
     */
    public long dueMs() {
        return Lines.number(fields[6]);
    }

    /**
     * The process that runs it.
     *
     * @return its id; -1 for none
     */
    public long holderPid() {
        return Lines.number(fields[7]);
    }

    /**
     * Why its last attempt has failed.
     *
     * @return empty if none has
     */
    public String error() {
        return fields[8];
    }

    /**
     * The rule of a schedule.
     *
     * @return empty for any other job
     */
    public String schedule() {
        return fields[9];
    }

    private static byte[] data(String hex) {
        if (hex.equals("-")) {
            return null;
        }
        byte[] data = new byte[hex.length() / 2];
        for (int i = 0; i < data.length; i++) {
            data[i] = (byte) Integer.parseInt(hex.substring(2 * i, 2 * i + 2), 16);
        }
        return data;
    }

    @Override
    public String toString() {
        return "JobInfo(id=" + id() + ", state=" + state() + ", attempts=" + attempts() + ", error=" + error() + ")";
    }
}
