package io.klog;

/** Selects the jobs of a topic that match all that is set. Without a group, it selects the scheduled sends. */
public final class JobFilter {
    private String group;
    private JobState state;
    private byte[] key;
    private String id;

    /** Creates a filter for all scheduled sends. */
    public JobFilter() {
    }

    /**
     * Selects the unfinished and dead jobs of a group.
     *
     * @param name the group
     * @return this
     */
    public JobFilter group(String name) {
        group = name;
        return this;
    }

    /**
     * Selects the jobs in one state.
     *
     * @param wanted null for any
     * @return this
     */
    public JobFilter state(JobState wanted) {
        state = wanted;
        return this;
    }

    /**
     * Selects the jobs with one key.
     *
     * @param wanted null for any
     * @return this
     */
    public JobFilter key(byte[] wanted) {
        key = wanted == null ? null : wanted.clone();
        return this;
    }

    /**
     * As {@link #key(byte[])}, for a key in UTF-8.
     *
     * @param wanted null for any
     * @return this
     */
    public JobFilter key(String wanted) {
        return key(StoreCall.utf8(wanted));
    }

    /**
     * Selects one job.
     *
     * @param wanted its {@link JobInfo#id}
     * @return this
     */
    public JobFilter id(String wanted) {
        id = wanted;
        return this;
    }

    long in(Frame frame) {
        long filter = frame.in(Layout.JOB_FILTER_SIZE);
        frame.inInt(Layout.JOB_FILTER_STATE, state == null ? Layout.JOBS_ANY : state.code);
        frame.inLong(Layout.JOB_FILTER_GROUP, StoreCall.terminated(frame, group));
        frame.inLong(Layout.JOB_FILTER_ID, StoreCall.terminated(frame, id));
        frame.inLong(Layout.JOB_FILTER_KEY, frame.put(key));
        frame.inLong(Layout.JOB_FILTER_KEY_LEN, frame.length());
        return filter;
    }
}
