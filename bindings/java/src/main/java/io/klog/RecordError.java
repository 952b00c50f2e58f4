package io.klog;

import java.util.Objects;

/** The error for one rejected record of an append. */
public final class RecordError {
    private final int recordIndex;
    private final int kafkaCode;

    RecordError(int recordIndex, int kafkaCode) {
        this.recordIndex = recordIndex;
        this.kafkaCode = kafkaCode;
    }

    /**
     * The record's index in the input.
     *
     * @return the index, from 0 on
     */
    public int recordIndex() {
        return recordIndex;
    }

    /**
     * Kafka's error code.
     *
     * @return the code of Kafka's protocol
     */
    public int kafkaCode() {
        return kafkaCode;
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof RecordError)) {
            return false;
        }
        RecordError that = (RecordError) other;
        return recordIndex == that.recordIndex && kafkaCode == that.kafkaCode;
    }

    @Override
    public int hashCode() {
        return Objects.hash(recordIndex, kafkaCode);
    }

    @Override
    public String toString() {
        return "record " + recordIndex + ": " + Library.calls().kafkaErrorName(kafkaCode);
    }
}
