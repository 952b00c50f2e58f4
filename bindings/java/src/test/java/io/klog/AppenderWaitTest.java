package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.KlogCancelledException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** A close or an interrupt ends the waits of an appender that lingers for an hour. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class AppenderWaitTest {
    private final RecordBatchBuilder batch = new RecordBatchBuilder().add(null, new byte[1]);
    private KlogManager manager;
    private KlogLog log;
    private Appender appender;

    @BeforeEach
    void open(@TempDir Path dir) {
        manager = KlogManager.open(dir);
        log = manager.logOrCreate("t", 0);
        appender = log.appender(new AppenderOptions().linger(Duration.ofHours(1)).batchBytes(1 << 19));
    }

    @AfterEach
    void close() {
        manager.close();
    }

    @Test
    void aCloseCompletesThePendingFutures() {
        CompletableFuture<AppendResult> future = appender.append(batch);
        appender.close();
        assertEquals(0, future.getNow(null).firstOffset());
    }

    @Test
    void anInterruptEndsTheWaitForATicket() {
        long ticket = appender.add(batch);
        Thread.currentThread().interrupt();
        assertThrows(KlogCancelledException.class, () -> appender.await(ticket, null));
        appender.flush();
        assertEquals(0, appender.await(ticket, null).firstOffset());
        assertTrue(Thread.interrupted());
    }

    @Test
    void anInterruptEndsTheWaitForEarlierFutures() {
        List<CompletableFuture<AppendResult>> futures = new ArrayList<>();
        Thread.currentThread().interrupt();
        assertThrows(KlogCancelledException.class, () -> {
            for (int i = 0; i < 10_000; i++) {
                futures.add(appender.append(batch));
            }
        });
        assertTrue(Thread.interrupted());
        appender.close();
        assertTrue(futures.size() >= 8000);
        assertEquals(futures.size(), log.endOffset());
    }
}
