package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Path;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Java values as configuration, and klog's results as Java values. */
class ValuesTest {
    private static final String GROUPS = "klog.retention.groups";

    @TempDir
    Path dir;

    @Test
    void aCollectionOrAnArrayIsAList() {
        List<String> groups = List.of("mail", "audit");
        for (Object value : List.of(groups, new LinkedHashSet<>(groups), groups.toArray(new String[0]), "mail,audit")) {
            assertEquals("mail,audit", KlogConfig.topic().set(GROUPS, value).get(GROUPS));
            assertEquals("mail,audit", KlogConfig.topic().set(Map.of(GROUPS, value)).get(GROUPS));
        }
        assertEquals("", KlogConfig.topic().set(GROUPS, List.of()).get(GROUPS));
        assertThrows(IllegalArgumentException.class, () -> KlogConfig.topic().set(GROUPS, List.of("mail,audit")));

        KlogConfig broker = KlogConfig.broker().setTopic("t", GROUPS, groups);
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir).config(broker));
                KlogLog log = manager.logOrCreate("t", 0)) {
            assertEquals("mail,audit", log.describeConfig().get(GROUPS).value());
        }
    }

    @Test
    void aPathIsOneValue() {
        Path other = dir.resolve("other");
        assertEquals(dir.toString(), KlogConfig.broker().set("log.dirs", dir).get("log.dirs"));
        assertEquals(dir + "," + other, KlogConfig.broker().set("log.dirs", List.of(dir, other)).get("log.dirs"));
    }

    private static void assertIsAValue(Supplier<?> read) {
        Object first = read.get();
        Object second = read.get();
        assertEquals(first, second);
        assertEquals(first.hashCode(), second.hashCode());
    }

    @Test
    void recordCopiesCompareByContent() {
        byte[] key = {1};
        byte[] value = {2, 3};
        List<Header> headers = List.of(new Header("h", key));
        assertIsAValue(() -> new RecordCopy(5, 7, key.clone(), value.clone(), List.of(new Header("h", key.clone()))));
        RecordCopy record = new RecordCopy(5, 7, key, value, headers);
        assertNotEquals(record, new RecordCopy(6, 7, key, value, headers));
        assertNotEquals(record, new RecordCopy(5, 8, key, value, headers));
        assertNotEquals(record, new RecordCopy(5, 7, null, value, headers));
        assertNotEquals(record, new RecordCopy(5, 7, key, new byte[2], headers));
        assertNotEquals(record, new RecordCopy(5, 7, key, value, List.of()));
        assertEquals("RecordCopy(offset=5, timestamp=7, key=null, value=2 bytes, headers=[h=1 bytes])",
                new RecordCopy(5, 7, null, value, headers).toString());
    }

    @Test
    void lookupsAndListingsCompareByContent() {
        KlogManagerOptions options = new KlogManagerOptions(dir).config(KlogConfig.broker().load("no.such.key=1")).logWarnings(false);
        try (KlogManager manager = KlogManager.open(options); KlogLog log = manager.logOrCreate("t", 0)) {
            log.append(new byte[1], new byte[2]);
            log.group("g").commit(0, Durability.PAGE_CACHE);
            assertIsAValue(() -> log.get(0, Isolation.LOG_END).orElseThrow());
            assertIsAValue(() -> log.offsetForTime(0).orElseThrow());
            assertIsAValue(() -> log.endOffsetForEpoch(0));
            assertIsAValue(log::describeConfig);
            assertIsAValue(() -> manager.groupOffsets().get(0));
            assertIsAValue(() -> manager.report().get(0));
            assertIsAValue(manager::logs);
            assertIsAValue(manager::dirs);
            assertIsAValue(KlogConfig::keys);
            List<GroupOffset> before = manager.groupOffsets();
            log.group("g").commit(1, Durability.PAGE_CACHE);
            assertNotEquals(before, manager.groupOffsets());
            assertNotEquals(log.offsetForTime(KlogLog.EARLIEST), log.offsetForTime(KlogLog.LATEST));
        }
    }
}
