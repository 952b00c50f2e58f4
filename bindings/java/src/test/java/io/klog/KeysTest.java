package io.klog;

import static io.klog.ErrorsTest.bytes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.InvalidArgumentException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Scans, counts and reads of one key. */
class KeysTest extends OwnerAndClient {
    private static final int BEYOND_A_PAGE = 2500;

    private static void assertSelects(List<String> expected, Topic table, KeyRange range) {
        List<String> iterated = new ArrayList<>();
        table.scan(range).forEach(message -> iterated.add(message.keyText()));
        assertEquals(expected, iterated);
        assertEquals(expected, table.scan(range, 100).stream().map(Message::keyText).toList());
        assertEquals(expected.size(), table.countKeys(range));
    }

    @ParameterizedTest
    @EnumSource
    void scanAndCountKeysSelectARange(Role role) throws Exception {
        Topic table = store(role).topic("t", TopicKind.TABLE, new TopicOptions().partitions(3));
        for (String key : List.of("b", "\u00e9", "a\0b", "", "deleted", "a", "a\0")) {
            table.send(key, "v");
        }
        table.send("deleted", null);
        List<String> all = List.of("", "a", "a\0", "a\0b", "b", "\u00e9");
        assertSelects(all, table, null);
        assertSelects(all, table, new KeyRange().prefix("").start(""));
        assertSelects(all.subList(1, 6), table, new KeyRange().after(""));
        assertSelects(List.of(), table, new KeyRange().end(""));
        assertSelects(all.subList(2, 4), table, new KeyRange().prefix("a\0"));
        assertSelects(all.subList(1, 4), table, new KeyRange().start("a").end("b"));
        assertSelects(all.subList(3, 4), table, new KeyRange().prefix("a").after("a\0"));
    }

    @ParameterizedTest
    @EnumSource
    void scanPagesAndResumes(Role role) throws Exception {
        Topic table = store(role).topic("t", TopicKind.TABLE, new TopicOptions().partitions(3));
        List<Position> positions = table.sendAll(numbered(BEYOND_A_PAGE, 1500), null);
        KeyRange range = new KeyRange();
        Iterable<Message> lazy = table.scan(range);
        List<Message> all = table.scan(range, 1100, Duration.ofMinutes(1));
        assertEquals(1100, all.size());
        all.addAll(table.scan(range.after(all.get(1099).key()), Integer.MAX_VALUE));
        assertEquals(positions, all.stream().map(message -> new Position(message.partition(), message.offset())).toList());
        for (int n = 0; n < BEYOND_A_PAGE; n++) {
            assertEquals(n == 1500 ? OVERSIZED : number(n), all.get(n).valueText());
        }
        // Each loop starts again, whatever has happened to the range and the messages.
        for (int loop = 0; loop < 2; loop++) {
            int n = 0;
            for (Message message : lazy) {
                assertEquals(number(n++), message.keyText());
                message.key()[0] = -1;
            }
            assertEquals(BEYOND_A_PAGE, n);
        }
    }

    @ParameterizedTest
    @EnumSource
    void reverseReadsPageAndResume(Role role) throws Exception {
        Topic history = store(role).topic("t", TopicKind.HISTORY);
        RecordBatchBuilder records = new RecordBatchBuilder();
        for (int n = 0; n < BEYOND_A_PAGE; n++) {
            records.add(bytes("k"), bytes(number(n))).add(bytes(number(n)), bytes("v"));
        }
        history.sendAll(records, null);
        List<String> descending = history.readKeyReverse("k", Long.MAX_VALUE, Integer.MAX_VALUE).stream().map(Message::valueText).toList();
        assertEquals(IntStream.range(0, BEYOND_A_PAGE).mapToObj(n -> number(BEYOND_A_PAGE - 1 - n)).toList(), descending);
        List<String> keys = new ArrayList<>();
        history.scanReverse(new KeyRange().after("k")).forEach(message -> keys.add(message.keyText()));
        assertEquals(descending, keys);
        assertEquals(List.of("k", keys.get(0)), history.scanReverse(null, 2).stream().map(Message::keyText).toList());
        store(role).update(
                tx -> assertEquals(List.of(4L, 2L), tx.readKeyReverse(history, "k", 6, 2).stream().map(Message::offset).toList()));
    }

    @Test
    void misuseIsReported() throws Exception {
        Topic history = store(Role.OWNER).topic("t", TopicKind.HISTORY);
        assertThrows(NoSuchElementException.class, history.scan(null).iterator()::next);
        history.send("k", "v");
        assertThrows(IllegalArgumentException.class, () -> history.scan(null, 0));
        assertThrows(IllegalArgumentException.class, () -> history.readKey("k", 0, -1));
        assertThrows(InvalidArgumentException.class, () -> history.readKey("k", -1, 1));
        assertThrows(IllegalArgumentException.class, () -> store(Role.CLIENT).update(tx -> tx.readKey(history, "k")));
        List<Message> found = history.scan(null, 1);
        assertTrue(assertThrows(InvalidArgumentException.class, found.get(0)::ack).getMessage().contains("cannot be acknowledged"));
        assertThrows(InvalidArgumentException.class, () -> Message.ackMany(found));
    }

    @ParameterizedTest
    @EnumSource
    void readKeyReturnsOneKeyInOrder(Role role) throws Exception {
        Topic history = store(role).topic("t", TopicKind.HISTORY);
        List<Header> headers = List.of(new Header("h", bytes("v")));
        RecordBatchBuilder records = new RecordBatchBuilder();
        for (int n = 0; n < BEYOND_A_PAGE; n++) {
            records.add(n, bytes("a\0b"), n == 1 ? null : bytes(n == 2 ? OVERSIZED : number(n)), headers).add(bytes("a"), bytes("other"));
        }
        history.sendAll(records, null);
        List<Message> all = history.readKey("a\0b");
        assertEquals(BEYOND_A_PAGE, all.size());
        for (int n = 0; n < BEYOND_A_PAGE; n++) {
            assertEquals(List.of(2L * n, headers), List.of(all.get(n).offset(), all.get(n).headers()));
        }
        assertNull(all.get(1).value());
        assertEquals(OVERSIZED, all.get(2).valueText());
        List<Message> some = history.readKey("a\0b", 3, 1100);
        assertEquals(List.of(1100, 4L), List.of(some.size(), some.get(0).offset()));
        assertEquals(List.of(), history.readKey("absent"));
        store(role).update(tx -> assertEquals(BEYOND_A_PAGE - 2, tx.readKey(history, "a\0b", 3, BEYOND_A_PAGE).size()));
    }

    @ParameterizedTest
    @EnumSource
    void readKeyIsAConditionOfItsTransaction(Role role) throws Exception {
        Topic history = store(role).topic("t", TopicKind.HISTORY);
        List<Integer> seen = new ArrayList<>();
        List<Position> stored = store(role).updateWithPositions(tx -> {
            tx.send(history, "k", "own");
            seen.add(tx.readKey(history, "k").size());
            if (seen.size() == 1) {
                history.send("k", "other");
            }
        });
        assertEquals(List.of(0, 1), seen);
        assertEquals(List.of(new Position(0, 1)), stored);
    }
}
