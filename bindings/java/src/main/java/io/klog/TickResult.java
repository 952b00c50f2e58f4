package io.klog;

/** The result of a tick. */
public final class TickResult {
    private final int tasksRun;
    private final long nextDueMs;

    /** Takes what a call wrote into its frame. */
    TickResult(Frame frame) {
        tasksRun = frame.outInt(Layout.TICK_RESULT_TASKS_RUN);
        nextDueMs = frame.outLong(Layout.TICK_RESULT_NEXT_DUE_MS);
    }

    /**
     * Number of tasks run.
     *
     * @return number of tasks run
     */
    public int tasksRun() {
        return tasksRun;
    }

    /**
     * When the next task is due, in ms since 1970.
     *
     * @return when the next task is due, in ms since 1970
     */
    public long nextDueMs() {
        return nextDueMs;
    }

    @Override
    public String toString() {
        return "TickResult(tasksRun=" + tasksRun
                + ", nextDueMs=" + nextDueMs + ")";
    }
}
