package io.klog;

import java.util.Objects;

/** Where a leader epoch ends. */
public final class EpochEndOffset {
    private final int leaderEpoch;
    private final long endOffset;

    /** Takes what a call wrote into its frame. */
    EpochEndOffset(Frame frame) {
        leaderEpoch = frame.outInt(Layout.EPOCH_OFFSET_LEADER_EPOCH);
        endOffset = frame.outLong(Layout.EPOCH_OFFSET_END_OFFSET);
    }

    /**
     * The log's highest epoch at or below the requested one; -1 if the epoch is unknown.
     *
     * @return the log's highest epoch at or below the requested one
     */
    public int leaderEpoch() {
        return leaderEpoch;
    }

    /**
     * The offset after the epoch's last record; -1 if the epoch is unknown.
     *
     * @return the offset after the epoch's last record
     */
    public long endOffset() {
        return endOffset;
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof EpochEndOffset)) {
            return false;
        }
        EpochEndOffset that = (EpochEndOffset) other;
        return leaderEpoch == that.leaderEpoch && endOffset == that.endOffset;
    }

    @Override
    public int hashCode() {
        return Objects.hash(leaderEpoch, endOffset);
    }

    @Override
    public String toString() {
        return "EpochEndOffset(leaderEpoch=" + leaderEpoch
                + ", endOffset=" + endOffset + ")";
    }
}
