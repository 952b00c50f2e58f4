package io.klog;

/** Describes a group in a {@link TopicStatus}. */
public final class GroupStatus {
    private final String[] fields;

    GroupStatus(String[] fields) {
        this.fields = fields;
    }

    /**
     * The open subscriptions.
     *
     * @return their number
     */
    public long members() {
        return Lines.number(fields[3]);
    }

    /**
     * The records from the first unfinished one to the end of the topic.
     *
     * @return their number
     */
    public long lag() {
        return Lines.number(fields[4]);
    }

    /**
     * The records that wait for a worker.
     *
     * @return their number
     */
    public long waiting() {
        return Lines.number(fields[5]);
    }

    /**
     * The records that workers hold.
     *
     * @return their number
     */
    public long running() {
        return Lines.number(fields[6]);
    }

    /**
     * The records that wait for a retry.
     *
     * @return their number
     */
    public long delayed() {
        return Lines.number(fields[7]);
    }

    /**
     * The dead letters.
     *
     * @return their number
     */
    public long dead() {
        return Lines.number(fields[8]);
    }

    /**
     * The age of the oldest unfinished record.
     *
     * @return in ms; -1 for none
     */
    public long oldestAgeMs() {
        return Lines.number(fields[9]);
    }

    /**
     * What keeps the group from continuing.
     *
     * @return empty if nothing does
     */
    public String blocker() {
        return fields[10];
    }

    /**
     * How long the oldest waiting job has been due.
     *
     * @return in ms; 0 if no job is due
     */
    public long oldestDueMs() {
        return Lines.number(fields[11]);
    }

    /**
     * The jobs that were finished since the present owner started.
     *
     * @return their number; 0 in a read-only store
     */
    public long finishedJobs() {
        return Lines.number(fields[12]);
    }

    /**
     * The attempts that failed since the present owner started.
     *
     * @return their number; 0 in a read-only store
     */
    public long failedAttempts() {
        return Lines.number(fields[13]);
    }

    /**
     * The jobs that became dead letters since the present owner started. {@link #dead()} counts those that exist now.
     *
     * @return their number; 0 in a read-only store
     */
    public long deadLetters() {
        return Lines.number(fields[14]);
    }

    JsonObject json() {
        return new JsonObject().number("members", members()).number("lag", lag()).number("waiting", waiting())
                .number("running", running()).number("delayed", delayed()).number("dead", dead())
                .number("oldest_age_ms", oldestAgeMs()).text("blocker", blocker()).number("oldest_due_ms", oldestDueMs())
                .number("finished_jobs", finishedJobs()).number("failed_attempts", failedAttempts()).number("dead_letters", deadLetters());
    }

    @Override
    public String toString() {
        return "GroupStatus(members=" + members() + ", lag=" + lag() + ", waiting=" + waiting()
                + ", running=" + running() + ", delayed=" + delayed() + ", dead=" + dead()
                + ", oldestAgeMs=" + oldestAgeMs() + ", blocker=" + blocker() + ", oldestDueMs=" + oldestDueMs()
                + ", finishedJobs=" + finishedJobs() + ", failedAttempts=" + failedAttempts() + ", deadLetters=" + deadLetters() + ")";
    }
}
