package io.klog;

import static io.klog.ErrorsTest.bytes;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.InvalidArgumentException;
import io.klog.errors.LogFullException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Unique sends. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class UniqueSendTest extends OwnerAndClient {
    private static long endAfterFiring(Topic jobs, When when) throws InterruptedException {
        jobs.sendLater("k", "v", when, "id");
        assertEquals(1, jobs.retryJobs(new JobFilter().id("id")));
        return jobs.endOffsets().get(0).offset();
    }

    @ParameterizedTest
    @EnumSource
    void aWaitingJobAbsorbsThem(Role role) throws Exception {
        Topic jobs = store(role).topic("jobs", TopicKind.QUEUE, new TopicOptions().groups("g"));
        assertTrue(jobs.sendUnique("k", "v"));
        assertFalse(jobs.sendUnique("k", "v"));

        List<Position> stored = store(role).updateWithPositions(tx -> {
            tx.sendUnique(jobs, "k", "v");
            tx.sendUnique(jobs, "other", "v");
        });
        assertEquals(List.of(-1L, 1L), stored.stream().map(Position::offset).toList());

        When yearly = When.cron("0 7 1 1 *", "Europe/Berlin");
        assertEquals(2, endAfterFiring(jobs, yearly.unique()));
        assertEquals(3, endAfterFiring(jobs, yearly));

        Topic table = store(role).topic("table", TopicKind.TABLE);
        assertThrows(InvalidArgumentException.class, () -> table.sendUnique("k", "v"));
        assertThrows(InvalidArgumentException.class, () -> jobs.sendUnique(null, "v"));
    }

    @ParameterizedTest
    @EnumSource
    void aWaitForSpaceEndsWithATimeoutAnInterruptOrSpace(Role role) throws Exception {
        Topic full = SubtasksTest.fullQueue(store(role));
        byte[] value = new byte[100_000];
        assertThrows(LogFullException.class, () -> full.sendUnique(RecordBatchBuilder.of(bytes("k"), value), Duration.ofMillis(20)));

        FutureTask<Boolean> interrupted = new FutureTask<>(() -> full.sendUnique(bytes("k"), value));
        Thread sender = new Thread(interrupted);
        sender.start();
        while (sender.getState() == Thread.State.RUNNABLE) {
            Thread.sleep(5);
        }
        sender.interrupt();
        assertInstanceOf(InterruptedException.class, assertThrows(ExecutionException.class, interrupted::get).getCause());

        FutureTask<Boolean> served = new FutureTask<>(() -> full.sendUnique(bytes("k"), value));
        new Thread(served).start();
        assertThrows(TimeoutException.class, () -> served.get(20, TimeUnit.MILLISECONDS));
        full.discardJobs(new JobFilter().group("slow").state(JobState.WAITING));
        assertTrue(served.get());
    }
}
