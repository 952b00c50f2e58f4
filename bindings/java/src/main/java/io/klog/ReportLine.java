package io.klog;

import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/** An entry of the load report, or of a job's report. */
public final class ReportLine {
    private final String kind;
    private final String dir;
    private final TopicPartition topicPartition;
    private final String status;
    private final String text;

    /** A line of the report. */
    ReportLine(String kind, String dir, TopicPartition topicPartition, String status, String text) {
        this.kind = kind;
        this.dir = dir;
        this.topicPartition = topicPartition;
        this.status = status;
        this.text = text;
    }

    static List<ReportLine> parse(String report) {
        List<ReportLine> lines = new ArrayList<>();
        for (String[] f : Lines.of(report)) {
            lines.add(new ReportLine(f[0], f[1], Lines.partition(f[2]), f[3], f[4]));
        }
        return lines;
    }

    /**
     * Recovered, repaired, ignored, config or failed, in lower case.
     *
     * @return recovered, repaired, ignored, config or failed, in lower case
     */
    public String kind() {
        return kind;
    }

    /**
     * The directory.
     *
     * @return the directory
     */
    public String dir() {
        return dir;
    }

    /**
     * The log; null if none is concerned.
     *
     * @return the log
     */
    public TopicPartition topicPartition() {
        return topicPartition;
    }

    /**
     * The name of a status; empty without one.
     *
     * @return the name of a status
     */
    public String status() {
        return status;
    }

    /**
     * The description.
     *
     * @return the description
     */
    public String text() {
        return text;
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof ReportLine)) {
            return false;
        }
        ReportLine that = (ReportLine) other;
        return Objects.equals(kind, that.kind) && Objects.equals(dir, that.dir)
                && Objects.equals(topicPartition, that.topicPartition) && Objects.equals(status, that.status)
                && Objects.equals(text, that.text);
    }

    @Override
    public int hashCode() {
        return Objects.hash(kind, dir, topicPartition, status, text);
    }

    @Override
    public String toString() {
        return "ReportLine(kind=" + kind + ", dir=" + dir + ", topicPartition=" + topicPartition + ", status=" + status + ", text=" + text + ")";
    }
}
