package io.klog;

import java.time.Duration;
import java.util.List;

/** The calls of a {@link Topic} that store or cancel a send. All wait for space in the same way. */
final class SendCalls {
    private SendCalls() {
    }

    static List<Position> all(Topic topic, RecordBatchBuilder records, Duration timeout) throws InterruptedException {
        int size = records.count() * Layout.POSITION_SIZE;
        DirectBuffer[] out = new DirectBuffer[1];
        return topic.store.events.write(Deadline.in(timeout), (calls, frame, call) -> {
            out[0] = frame.bulk(size);
            return calls.storeSendPacked(topic.store.handle.id, frame.put(topic.name()), frame.length(), records.packed(frame),
                    records.sizeInBytes(), call, out[0].address, frame.error());
        }, frame -> Positions.of(out[0], records.count()));
    }

    static boolean unique(Topic topic, RecordBatchBuilder record, Duration timeout) throws InterruptedException {
        return ask(topic, timeout, (calls, frame, call) -> calls.storeSendUniquePacked(topic.store.handle.id, frame.put(topic.name()),
                frame.length(), record.packed(frame), record.sizeInBytes(), call, frame.number(), frame.error()));
    }

    static boolean later(Topic topic, RecordBatchBuilder record, When when, String id, Duration timeout) throws InterruptedException {
        return ask(topic, timeout, (calls, frame, call) -> calls.storeSendLaterPacked(topic.store.handle.id, frame.put(topic.name()),
                frame.length(), record.packed(frame), record.sizeInBytes(), when.in(frame, id), call, frame.number(), frame.error()));
    }

    static boolean cancel(Topic topic, String id, Duration timeout) throws InterruptedException {
        return ask(topic, timeout, (calls, frame, call) -> calls.storeCancelSend(topic.store.handle.id, frame.put(topic.name()),
                frame.length(), frame.put(id), frame.length(), call, frame.number(), frame.error()));
    }

    /** Makes a write whose output is yes or no. */
    private static boolean ask(Topic topic, Duration timeout, StoreCall write) throws InterruptedException {
        return topic.store.events.write(Deadline.in(timeout), write, frame -> frame.numberInt() != 0);
    }
}
