package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** The positions of a transaction's sends, and end offsets. */
class PositionsTest extends OwnerAndClient {
    @ParameterizedTest
    @EnumSource
    void positionsFollowTheOrderOfTheSends(Role role) throws Exception {
        Store store = store(role);
        Topic[] topics = {store.topic("a", TopicKind.TABLE, new TopicOptions().partitions(3)), store.topic("b", TopicKind.TABLE)};
        List<Position> stored = store.updateWithPositions(tx -> {
            for (int n = 0; n < 300; n++) {
                tx.send(topics[n % 2], number(n), "v");
            }
        });
        assertEquals(300, stored.size());
        long[] ends = new long[3];
        for (int n = 0; n < 300; n++) {
            Message found = topics[n % 2].get(number(n));
            assertEquals(new Position(found.partition(), found.offset()), stored.get(n));
            if (n % 2 == 0) {
                ends[found.partition()]++;
            }
        }
        assertEquals(List.of(new Position(0, ends[0]), new Position(1, ends[1]), new Position(2, ends[2])), topics[0].endOffsets());
        assertEquals(List.of(), store.updateWithPositions(tx -> { }));
    }
}
