package io.klog;

/** What a job is waiting for. */
public enum JobState {
    /** A send for later, or a schedule. It is not in its topic yet, and belongs to no group. */
    SCHEDULED(Layout.JOBS_SCHEDULED),
    /** It is due, and waits for a member or for an earlier job of its key. */
    WAITING(Layout.JOBS_WAITING),
    /** A worker holds it. */
    RUNNING(Layout.JOBS_RUNNING),
    /** It waits for its next attempt. */
    DELAYED(Layout.JOBS_DELAYED),
    /** It is a dead letter. */
    DEAD(Layout.JOBS_DEAD);

    final int code;

    JobState(int code) {
        this.code = code;
    }
}
