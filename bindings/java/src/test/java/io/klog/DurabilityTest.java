package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Records reach the disk without a call of flush. */
class DurabilityTest {
    private static final long NOW = 1_700_000_000_000L;

    @TempDir
    Path dir;

    private static KlogLog withFlushMs(KlogManager manager) {
        return manager.log(new TopicPartition("t", 0), new KlogLogOptions().create(true).config(KlogConfig.topic().set("flush.ms", 100)));
    }

    /** The initial delay of the periodic tasks is longer than the wait, so only flush.ms can cause the sync. */
    @Test
    void flushMsSyncsInTheBackground() throws InterruptedException {
        KlogConfig config = KlogConfig.broker().set("log.initial.task.delay.ms", 3_600_000);
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir).background(true).config(config));
                KlogLog log = withFlushMs(manager)) {
            for (int n = 0; n < 3; n++) {
                long offset = log.append(null, new byte[1]);
                assertEquals(offset + 1, log.await(OffsetKind.DURABLE, offset, Duration.ofMinutes(1)));
            }
        }
    }

    @Test
    void tickFollowsTheScheduleOfFlushMs() {
        try (KlogManager manager = KlogManager.open(new KlogManagerOptions(dir).manualClock(NOW)); KlogLog log = withFlushMs(manager)) {
            log.append(null, new byte[1]);
            long due = manager.tick(NOW).nextDueMs();
            assertTrue(due <= NOW + 100, "the next task is due after " + (due - NOW) + " ms");
            manager.tick(due);
            assertEquals(1, log.info().recoveryPoint());
        }
    }

    @Test
    void closingTheManagerStoresQueuedRecords() {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            Appender appender = log.appender(null);
            RecordBatchBuilder batch = new RecordBatchBuilder().add(null, new byte[1]);
            for (int n = 0; n < 1000; n++) {
                appender.add(batch);
            }
        }
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("t", 0)) {
            assertEquals(1000, log.endOffset());
        }
    }
}
