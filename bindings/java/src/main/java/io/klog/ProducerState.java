package io.klog;

import java.util.Objects;
import java.util.OptionalLong;

/** The state of a producer in one log, as in Kafka's DescribeProducers. {@link KlogLog#producer} returns it. */
public final class ProducerState {
    private final long producerId;
    private final int producerEpoch;
    private final int lastSequence;
    private final long lastOffset;
    private final long lastTimestamp;
    private final int coordinatorEpoch;
    private final long transactionFirstOffset;

    /** Reads the klog_producer_state that a call wrote into its frame. */
    ProducerState(long producerId, Frame frame) {
        this.producerId = producerId;
        producerEpoch = frame.outInt(Layout.PRODUCER_STATE_PRODUCER_EPOCH);
        lastSequence = frame.outInt(Layout.PRODUCER_STATE_LAST_SEQUENCE);
        lastOffset = frame.outLong(Layout.PRODUCER_STATE_LAST_OFFSET);
        lastTimestamp = frame.outLong(Layout.PRODUCER_STATE_LAST_TIMESTAMP_MS);
        coordinatorEpoch = frame.outInt(Layout.PRODUCER_STATE_COORDINATOR_EPOCH);
        transactionFirstOffset = frame.outLong(Layout.PRODUCER_STATE_TXN_FIRST_OFFSET);
    }

    /**
     * Returns the producer's id.
     *
     * @return the id that was looked up
     */
    public long producerId() {
        return producerId;
    }

    /**
     * Returns the producer's current epoch.
     *
     * @return the epoch of its last batch or marker
     */
    public int producerEpoch() {
        return producerEpoch;
    }

    /**
     * Returns the last sequence number of the producer's last batch.
     *
     * @return the sequence number, or -1 if it has no batch in this epoch
     */
    public int lastSequence() {
        return lastSequence;
    }

    /**
     * Returns the last offset of the producer's last batch.
     *
     * @return the offset, or -1 if it has no batch in this epoch
     */
    public long lastOffset() {
        return lastOffset;
    }

    /**
     * Returns the time of the producer's last append, by which it expires. It is the timestamp of its last batch or marker during a
     * transaction, in a broker's partition, and with {@code klog.defaults=kafka}.
     *
     * @return the time in ms since 1970
     */
    public long lastTimestamp() {
        return lastTimestamp;
    }

    /**
     * Returns the coordinator epoch of the producer's last transaction marker.
     *
     * @return the epoch, or -1 if it has no marker
     */
    public int coordinatorEpoch() {
        return coordinatorEpoch;
    }

    /**
     * Returns the first offset of the producer's open transaction.
     *
     * @return empty if it has no open transaction
     */
    public OptionalLong transactionFirstOffset() {
        return transactionFirstOffset < 0 ? OptionalLong.empty() : OptionalLong.of(transactionFirstOffset);
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof ProducerState)) {
            return false;
        }
        ProducerState that = (ProducerState) other;
        return producerId == that.producerId && producerEpoch == that.producerEpoch && lastSequence == that.lastSequence
                && lastOffset == that.lastOffset && lastTimestamp == that.lastTimestamp && coordinatorEpoch == that.coordinatorEpoch
                && transactionFirstOffset == that.transactionFirstOffset;
    }

    @Override
    public int hashCode() {
        return Objects.hash(producerId, producerEpoch, lastSequence, lastOffset, lastTimestamp, coordinatorEpoch, transactionFirstOffset);
    }

    @Override
    public String toString() {
        return "ProducerState(producerId=" + producerId + ", producerEpoch=" + producerEpoch + ", lastSequence=" + lastSequence
                + ", lastOffset=" + lastOffset + ", lastTimestamp=" + lastTimestamp + ", coordinatorEpoch=" + coordinatorEpoch
                + ", transactionFirstOffset=" + transactionFirstOffset + ")";
    }
}
