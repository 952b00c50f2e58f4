package io.klog;

import static io.klog.ErrorsTest.bytes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.KlogClosedException;
import java.lang.management.ManagementFactory;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Waits for a key. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class KeyWaitTest extends OwnerAndClient {
    private void awaitWaitsInOwner(int count) throws InterruptedException {
        while (!store(Role.OWNER).metrics().contains("\nklog_store_key_waits " + count + "\n")) {
            Thread.sleep(5);
        }
    }

    private Thread start(FutureTask<Message> wait) throws InterruptedException {
        Thread thread = new Thread(wait);
        thread.start();
        awaitWaitsInOwner(1);
        return thread;
    }

    @ParameterizedTest
    @EnumSource
    void itEndsWithARecordATimeoutAnInterruptOrTheClose(Role role) throws Exception {
        Topic table = store(role).topic("t", TopicKind.TABLE);
        FutureTask<Message> served = new FutureTask<>(() -> table.waitForKey("k", null));
        start(served);
        table.send("k", OVERSIZED);
        assertEquals(OVERSIZED, served.get().valueText());
        long offset = served.get().offset();

        assertNull(table.waitForKey("k", offset, Duration.ZERO));
        assertNull(table.waitForKey("k", offset, Duration.ofMillis(20)));
        awaitWaitsInOwner(0);

        FutureTask<Message> interrupted = new FutureTask<>(() -> table.waitForKey("k", offset, null));
        start(interrupted).interrupt();
        assertInstanceOf(InterruptedException.class, assertThrows(ExecutionException.class, interrupted::get).getCause());
        awaitWaitsInOwner(0);

        FutureTask<Message> closed = new FutureTask<>(() -> table.waitForKey(bytes("other"), null));
        start(closed);
        store(role).close();
        assertInstanceOf(KlogClosedException.class, assertThrows(ExecutionException.class, closed::get).getCause());
    }

    @ParameterizedTest
    @EnumSource
    @Tag("jdk21")
    void tenThousandVirtualThreadsWaitAndHoldNoThread(Role role) throws Exception {
        ExecutorService pool = VirtualThreadTest.virtualThreads();
        try {
            Topic table = store(role).topic("t", TopicKind.TABLE);
            int before = ManagementFactory.getThreadMXBean().getThreadCount();
            List<Future<Message>> all = new ArrayList<>();
            for (int n = 0; n < 10_000; n++) {
                String key = number(n);
                all.add(pool.submit(() -> table.waitForKey(key, null)));
            }
            awaitWaitsInOwner(all.size());
            int added = ManagementFactory.getThreadMXBean().getThreadCount() - before;
            assertTrue(added < 100 + Runtime.getRuntime().availableProcessors(), added + " more threads");
            table.sendAll(numbered(all.size(), -1), null);
            for (int n = 0; n < all.size(); n++) {
                assertEquals(number(n), all.get(n).get().valueText());
            }
        } finally {
            pool.shutdown();
        }
    }
}
