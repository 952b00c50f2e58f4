package io.klog;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/** A part of the listing of {@link Topic#listJobs}. */
public final class JobPage {
    private final List<JobInfo> jobs = new ArrayList<>();
    private String next;

    JobPage(String text) {
        for (String[] fields : Lines.verbatim(text)) {
            if (fields[0].equals("job")) {
                jobs.add(new JobInfo(fields));
            } else if (fields[0].equals("next")) {
                next = fields[1];
            }
        }
    }

    /**
     * A group's jobs come by partition and offset, and then its dead letters. Scheduled sends come by due time.
     *
     * @return the jobs
     */
    public List<JobInfo> jobs() {
        return Collections.unmodifiableList(jobs);
    }

    /**
     * Where the listing continues.
     *
     * @return null at its end
     */
    public String next() {
        return next;
    }
}
