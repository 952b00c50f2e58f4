package io.klog;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.KlogClosedException;
import io.klog.errors.OffsetOutOfRangeException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Cursors over a topic, and histories. */
class TopicCursorTest {
    private static final Duration LONG = Duration.ofMinutes(1);

    /** Appends each value to the partition that its first character names, a millisecond apart. */
    private static void append(KlogManager manager, String... values) {
        long time = 1000;
        for (String value : values) {
            try (KlogLog log = manager.logOrCreate("t", value.charAt(0) - '0')) {
                log.append(new RecordBatchBuilder().add(time++, null, value.getBytes(UTF_8), List.of()));
            }
        }
    }

    private static String text(TopicRecords records) {
        StringBuilder text = new StringBuilder();
        for (RecordView record : records) {
            text.append(record.partition() + "@" + record.offset() + "=" + UTF_8.decode(record.value()).subSequence(0, 2) + " ");
        }
        return text.toString();
    }

    private static String read(KlogManager manager, TopicCursorOptions options, boolean commits) throws InterruptedException {
        StringBuilder text = new StringBuilder();
        try (TopicCursor cursor = manager.topicCursor("t", options)) {
            for (TopicRecords records = cursor.poll(null); !records.isEmpty(); records = cursor.poll(null)) {
                text.append(text(records));
            }
            if (commits) {
                cursor.commit();
            }
        }
        return text.toString();
    }

    @Test
    void aTopicIsReadInTurnsOrByTimeAndAGroupResumes(@TempDir Path dir) throws InterruptedException {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 1)) {
            append(manager, "1a", "0b" + "x".repeat(900_000), "1c", "0d");
            TopicCursorOptions period = new TopicCursorOptions().from(Instant.ofEpochMilli(1001)).until(Instant.ofEpochMilli(1003));
            assertEquals("0@0=0b 1@1=1c ", read(manager, period, false));
            TopicCursorOptions group = new TopicCursorOptions().group("g").merge(true);
            assertEquals("1@0=1a 0@0=0b 1@1=1c 0@1=0d ", read(manager, group, true));
            append(manager, "1e", "1f", "1g");
            log.deleteRecords(4);
            try (TopicCursor cursor = manager.topicCursor("t", group)) {
                assertEquals(2, assertThrows(OffsetOutOfRangeException.class, () -> cursor.poll(null)).offset());
                assertEquals("1@4=1g ", text(cursor.poll(null)));
            }
        }
    }

    @Test
    void aFollowerWaitsUntilARecordAnInterruptOrAClose(@TempDir Path dir) throws Exception {
        try (KlogManager owner = KlogManager.open(dir)) {
            append(owner, "0a");
            try (KlogManager reader = KlogManager.open(new KlogManagerOptions(dir).readOnly(true))) {
                TopicCursor cursor = reader.topicCursor("t", new TopicCursorOptions().follow(true).fromLatest());
                assertTrue(cursor.poll(Duration.ofMillis(10)).isEmpty());
                append(owner, "5b");
                assertEquals("5@0=5b ", text(cursor.poll(LONG)));
                for (Class<?> expected : List.of(InterruptedException.class, KlogClosedException.class)) {
                    FutureTask<TopicRecords> poll = new FutureTask<>(() -> cursor.poll(LONG));
                    Thread thread = new Thread(poll);
                    thread.start();
                    Thread.sleep(50);
                    if (expected == InterruptedException.class) {
                        thread.interrupt();
                    } else {
                        cursor.close();
                    }
                    assertInstanceOf(expected, assertThrows(ExecutionException.class, poll::get).getCause());
                }
            }
        }
    }

    @Test
    void aHistoryKeepsWhatItsSourceDeletes(@TempDir Path dir, @TempDir Path history) throws InterruptedException {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            append(manager, "0a", "0b");
            try (KlogJob job = KlogJob.backup(dir, history, new BackupOptions().keepForever().group("h"))) {
                assertTrue(job.await(LONG));
            }
            assertEquals("", read(manager, new TopicCursorOptions().group("h"), false));
            log.deleteRecords(2);
            append(manager, "0c");
            try (KlogJob job = KlogJob.backup(dir, history)) {
                assertTrue(job.await(LONG));
            }
        }
        try (KlogManager reader = KlogManager.open(history)) {
            assertEquals("0@0=0a 0@1=0b 0@2=0c ", read(reader, null, false));
        }
    }
}
