package io.klog;

import static io.klog.ErrorsTest.bytes;
import static java.time.Duration.ZERO;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.LogFullException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Runs the cases of tests/data/store-writes.txt. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class HandlerWritesTest {
    private static final Duration HOUR = Duration.ofHours(1);
    private static final byte[] VALUE = new byte[5_000];

    private final Map<String, String> expected = new LinkedHashMap<>();
    private Store store;
    private Topic jobs;
    private Topic out;
    private Topic state;
    private int keys;
    private volatile Map<String, String> result;

    @BeforeEach
    void fill(@TempDir Path dir) throws InterruptedException {
        store = Store.open(dir, new StoreOptions().maxBytes(4 << 20).logWarnings(false));
        jobs = store.topic("jobs", TopicKind.QUEUE, new TopicOptions().groups("g"));
        out = store.topic("out", TopicKind.QUEUE, new TopicOptions().groups("g"));
        state = store.topic("state", TopicKind.TABLE);
        jobs.send(null, "v");
        out.sendLater(null, "v", When.after(HOUR), "old");
        for (int i = 0; i < 3; i++) {
            store.topic("backlog", TopicKind.QUEUE, new TopicOptions().groups("g")).send(null, new byte[200_000]);
        }
        for (int size : List.of(200_000, 20_000, 2_000)) {
            assertThrows(LogFullException.class, () -> {
                for (;;) {
                    state.send(bytes(Integer.toString(keys++)), new byte[size], ZERO);
                }
            });
        }
    }

    @AfterEach
    void close() {
        store.close();
    }

    @ParameterizedTest
    @CsvSource({"sender,1", "handler,2", "pool,3", "loop,4"})
    void eachWriteHasTheResultInItsTable(String place, int column) throws Exception {
        Files.readAllLines(Here.root().resolve("tests/data/store-writes.txt")).stream()
                .filter(line -> !line.isBlank() && !line.startsWith("#")).map(line -> line.split(" +"))
                .forEachOrdered(words -> expected.put(words[0], words[column]));
        SubscribeOptions options = new SubscribeOptions().work(true).attempts(1).stopAtEnd(true);
        switch (place) {
            case "handler" -> jobs.work("g", 1, job -> result = afterMark(job), options);
            case "pool" -> jobs.work("g", 1, job -> {
                FutureTask<Map<String, String>> task = new FutureTask<>(() -> marked(job));
                // Like a thread of an existing pool, it inherits nothing.
                new Thread(null, task, "pool", 0, false).start();
                result = task.get();
            }, options);
            default -> {
                try (Subscription from = jobs.subscribe("g", options)) {
                    result = place.equals("loop") ? marked(from.receive()) : afterMark(from.receive());
                }
            }
        }
        assertEquals(expected, result);
    }

    @SuppressWarnings("try")
    private Map<String, String> marked(Message job) throws InterruptedException {
        try (HandlingScope scope = job.handling()) {
            return writeAll(job);
        }
    }

    private Map<String, String> afterMark(Message job) throws InterruptedException {
        job.handling().close();
        return writeAll(job);
    }

    private Map<String, String> writeAll(Message job) throws InterruptedException {
        Map<String, String> found = new LinkedHashMap<>();
        for (String kind : expected.keySet()) {
            found.put(kind, write(kind, job));
        }
        return found;
    }

    private String write(String kind, Message job) throws InterruptedException {
        RecordBatchBuilder record = new RecordBatchBuilder().add(bytes(kind), VALUE);
        try {
            switch (kind) {
                case "send" -> out.send(bytes(kind), VALUE, ZERO);
                case "send-batch" -> out.sendAll(record.add(bytes(kind), VALUE), ZERO);
                case "send-unique" -> out.sendUnique(record, ZERO);
                case "send-later" -> out.sendLater(record, When.after(HOUR), kind, ZERO);
                case "schedule" -> out.sendLater(record, When.every(HOUR), kind, ZERO);
                case "put" -> state.send(bytes(kind), VALUE, ZERO);
                case "delete" -> state.send(bytes("0"), null, ZERO);
                case "cancel-send" -> out.cancelSend("old", ZERO);
                case "tx-send" -> store.update(tx -> tx.send(out, bytes(kind), VALUE), ZERO);
                case "tx-send-unique" -> store.update(tx -> tx.sendUnique(out, record), ZERO);
                case "tx-send-later" -> store.update(tx -> tx.sendLater(out, record, When.after(HOUR), kind), ZERO);
                case "tx-put" -> store.update(tx -> tx.send(state, bytes(kind), VALUE), ZERO);
                case "tx-send-ack" -> store.update(tx -> {
                    tx.send(out, bytes(kind), VALUE);
                    tx.ack(job);
                }, ZERO);
                default -> throw new AssertionError("no case " + kind);
            }
            return "ok";
        } catch (LogFullException full) {
            return "full";
        }
    }
}
