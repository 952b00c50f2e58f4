package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Receiving and acknowledging batches. */
class ReceiveManyTest extends OwnerAndClient {
    @ParameterizedTest
    @CsvSource({"OWNER,false", "OWNER,true", "CLIENT,false", "CLIENT,true"})
    void ackManyAcknowledgesEveryPartition(Role role, boolean isWorker) throws Exception {
        SubscribeOptions toEnd = new SubscribeOptions().stopAtEnd(true).work(isWorker);
        Topic queue = store(role).topic("t", TopicKind.QUEUE, new TopicOptions().partitions(4));
        queue.sendAll(numbered(40, 20), null);
        try (Subscription from = queue.subscribe("g", toEnd)) {
            List<Message> all = new ArrayList<>(List.of(from.receive()));
            while (all.size() < 40) {
                List<Message> batch = from.receiveMany(16);
                assertTrue(!batch.isEmpty() && batch.size() <= 16);
                all.addAll(batch);
            }
            assertEquals(List.of(40, 40L), List.of(all.size(), all.stream().map(Message::keyText).distinct().count()));
            Message.ackMany(all);
        }
        try (Subscription from = queue.subscribe("g", toEnd)) {
            assertEquals(List.of(), from.receiveMany(16));
        }
    }

    @Test
    void receiveManyWaitsOnlyForTheFirstRecord() throws Exception {
        Topic queue = store(Role.OWNER).topic("t", TopicKind.QUEUE);
        try (Subscription from = queue.subscribe("g");
                Subscription other = store(Role.CLIENT).topic("t", TopicKind.QUEUE).subscribe("other")) {
            assertThrows(IllegalArgumentException.class, () -> from.receiveMany(0));
            assertEquals(List.of(), from.receiveMany(10, Duration.ofMillis(20)));
            Thread.currentThread().interrupt();
            assertThrows(InterruptedException.class, () -> from.receiveMany(10));

            FutureTask<List<Message>> waiting = new FutureTask<>(() -> from.receiveMany(Integer.MAX_VALUE));
            new Thread(waiting).start();
            queue.sendAll(numbered(3, -1), null);
            assertEquals(3, waiting.get().size());

            List<Message> mixed = List.of(waiting.get().get(0), other.receive());
            assertThrows(IllegalArgumentException.class, () -> Message.ackMany(mixed));
            Message.ackMany(List.of());
        }
    }
}
