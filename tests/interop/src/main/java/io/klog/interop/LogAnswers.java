package io.klog.interop;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.storage.internals.log.LogOffsetMetadata;
import org.apache.kafka.storage.internals.log.LogSegment;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Answers the questions that a broker asks of an open log. */
final class LogAnswers {
    private LogAnswers() { }

    /** One line for each segment. It ends at the next base offset, as it does for Kafka's tiered storage. */
    static String segments(UnifiedLog log, Arguments arguments) throws IOException {
        arguments.end();
        List<LogSegment> segments = log.logSegments();
        StringBuilder out = new StringBuilder();
        for (int index = 0; index < segments.size(); index++) {
            LogSegment segment = segments.get(index);
            long end = index + 1 < segments.size() ? segments.get(index + 1).baseOffset() : log.logEndOffset();
            out.append("base=").append(segment.baseOffset()).append(" end=").append(end);
            out.append(" bytes=").append(segment.size());
            out.append(" max_ts=").append(segment.largestRecordTimestamp().orElse(-1));
            out.append(" file=").append(segment.log().file().getName());
            out.append(" active=").append(Text.flag(segment == log.activeSegment())).append('\n');
        }
        return out.toString();
    }

    /** One producer, as DescribeProducers returns it. */
    static String producer(UnifiedLog log, Arguments arguments) {
        long id = arguments.int64("PRODUCER");
        arguments.end();
        return log.activeProducers().stream().filter(state -> state.producerId() == id).findFirst()
            .map(state -> "epoch=" + state.producerEpoch() + " last_seq=" + state.lastSequence()
                + " ts=" + state.lastTimestamp() + " coordinator_epoch=" + state.coordinatorEpoch()
                + " txn_first=" + state.currentTxnStartOffset())
            .orElse("none") + "\n";
    }

    /** Raises the high watermark, as a leader does. */
    static String raiseHighWatermark(UnifiedLog log, Arguments arguments) throws IOException {
        long offset = arguments.int64("N");
        arguments.end();
        log.maybeIncrementHighWatermark(new LogOffsetMetadata(offset));
        return "hw=" + log.highWatermark() + "\n";
    }

    /** The offsets of the last records, without control records. Kafka has no such lookup, so this reads the whole log. */
    static String tail(UnifiedLog log, Arguments arguments) {
        int count = arguments.int32("COUNT");
        arguments.end();
        List<Long> offsets = new ArrayList<>();
        for (LogSegment segment : log.logSegments()) {
            for (RecordBatch batch : segment.log().batches()) {
                if (batch.isControlBatch()) {
                    continue;
                }
                for (Record record : batch) {
                    if (record.offset() >= log.logStartOffset()) {
                        offsets.add(record.offset());
                    }
                }
            }
        }
        return offsets.subList(Math.max(0, offsets.size() - count), offsets.size()) + "\n";
    }
}
