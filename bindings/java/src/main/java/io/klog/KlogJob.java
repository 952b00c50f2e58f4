package io.klog;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;

/** A verification or an online backup, which runs in a thread of the library. Closing it cancels it. Thread-safe. */
public final class KlogJob implements AutoCloseable {
    private static final long POLL_MS = 10;

    private final Handle handle;

    private KlogJob(Call start) {
        handle = new Handle(this, Call.number(start), null, job -> Library.calls().jobClose(job));
    }

    /**
     * Starts to check every file of a log directory.
     *
     * @param dir the directory, which may be open
     * @return the job, which the caller must close
     */
    public static KlogJob verify(Path dir) {
        return new KlogJob((calls, frame) -> calls.verifyStart(frame.put(PathBytes.of(dir)), frame.length(), frame.number(),
                frame.error()));
    }

    /**
     * Starts a backup of at least the records appended so far. The next backup completes a cancelled one.
     *
     * @param dir the log directory, which may be open
     * @param target created or brought up to date; a log in it that holds other records is left unchanged, and fails the job
     * @return the job, which the caller must close
     */
    public static KlogJob backup(Path dir, Path target) {
        return backup(dir, target, null);
    }

    /**
     * Starts a backup with options. {@link #report()} names each log that only the target has: as "ignored", or as "repaired" if
     * it was pruned.
     *
     * @param dir the log directory, which may be open
     * @param target created or brought up to date
     * @param options null for the defaults
     * @return the job, which the caller must close
     */
    public static KlogJob backup(Path dir, Path target, BackupOptions options) {
        BackupOptions chosen = options == null ? new BackupOptions() : options;
        return new KlogJob((calls, frame) -> chosen.start(calls, frame, PathBytes.of(dir), PathBytes.of(target)));
    }

    /**
     * Waits for the job.
     *
     * @param timeout the maximum wait; null for no limit
     * @return true if the directory is intact or the backup is complete; false if the job is still running
     * @throws KlogException the first failure; {@link #report()} lists all
     * @throws InterruptedException if the thread was interrupted; the job continues
     */
    public boolean await(Duration timeout) throws InterruptedException {
        Deadline deadline = Deadline.in(timeout);
        Frame frame = Frame.take();
        try {
            for (;;) {
                int status = Library.calls().jobWait(handle.id, 0, 0, frame.error());
                if (status != Status.TIMED_OUT.code()) {
                    frame.check(status);
                    return true;
                }
                if (deadline.passed()) {
                    return false;
                }
                // A wait in the library would ignore interrupts and pin a virtual thread.
                Thread.sleep(deadline.leftMs(POLL_MS));
            }
        } finally {
            frame.give();
        }
    }

    /**
     * The size of the source when the job started.
     *
     * @return bytes of segment files
     */
    public long bytesTotal() {
        return progress(Layout.JOB_PROGRESS_BYTES_TOTAL);
    }

    /**
     * How much was read. A verification reads about {@link #bytesTotal()}; a backup reads both sides, partly more than once.
     *
     * @return bytes of segment files
     */
    public long bytesRead() {
        return progress(Layout.JOB_PROGRESS_BYTES_READ);
    }

    /**
     * How much a backup has written.
     *
     * @return bytes of segment files
     */
    public long bytesWritten() {
        return progress(Layout.JOB_PROGRESS_BYTES_WRITTEN);
    }

    private long progress(int field) {
        Frame frame = Frame.take();
        try {
            int status = Library.calls().jobWait(handle.id, 0, frame.out(Layout.JOB_PROGRESS_SIZE), frame.error());
            if (status == Status.STALE_HANDLE.code()) {
                frame.check(status);
            }
            return frame.outLong(field);
        } finally {
            frame.give();
        }
    }

    /**
     * Returns everything that the job found.
     *
     * @return lines of the kind "failed" or, if harmless, "ignored"; empty while the job runs
     */
    public List<ReportLine> report() {
        return ReportLine.parse(KlogManager.text((b, cap, n, err) -> Library.calls().jobReport(handle.id, b, cap, n, err)));
    }

    /** Cancels the job if it is running, and waits until it has released its files. */
    @Override
    public void close() {
        handle.close();
    }
}
