package io.klog;

import static io.klog.ErrorsTest.bytes;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Sends for later, and the calls on single jobs. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class JobsTest {
    private static final Duration HOUR = Duration.ofHours(1);

    @TempDir
    Path dir;

    @Test
    void sendsAreMadeLaterReplacedAndCancelled() throws InterruptedException {
        try (Store store = Store.open(dir); Subscription reader = store.topic("jobs", TopicKind.QUEUE).subscribe(null)) {
            Topic jobs = store.topic("jobs", TopicKind.QUEUE);
            Instant due = Instant.now().plusMillis(20);
            assertFalse(jobs.sendLater("k", "v", When.at(due), null));
            assertEquals("v", reader.receive().valueText());
            assertFalse(Instant.now().isBefore(due));

            assertFalse(jobs.sendLater("k", "v", When.after(HOUR), "-"));
            store.update(tx -> {
                assertTrue(tx.cancelSend(jobs, "-"));
                assertFalse(tx.sendLater(jobs, null, "", When.every(HOUR), "-"));
            });
            JobInfo job = jobs.listJobs(new JobFilter(), null, 10).jobs().get(0);
            assertEquals("- SCHEDULED every 1h", job.id() + " " + job.state() + " " + job.schedule());
            assertNull(job.key());
            assertArrayEquals(new byte[0], job.value());
            assertTrue(jobs.cancelSend("-"));
            assertFalse(jobs.cancelSend("-"));

            assertFalse(jobs.sendLater("k", "v", When.cron("0 7 1 1 *", "Europe/Berlin"), "s"));
            assertThrows(RuntimeException.class, () -> jobs.sendLater("k", "v", When.cron("@daily", "Mars/Olympus"), "s"));
            assertThrows(IllegalArgumentException.class, () -> jobs.sendLater("k", "v", When.after(HOUR), "a\0b"));
        }
    }

    @Test
    void theStatusCountsJobs() throws InterruptedException {
        try (Store store = Store.open(dir)) {
            Topic jobs = store.topic("jobs", TopicKind.QUEUE);
            jobs.send("a", "good");
            jobs.send("b", "bad");
            try (Subscription worker = jobs.subscribe("g", new SubscribeOptions().work(true))) {
                worker.receive().ack();
                worker.receive().reject("bad input");
                StoreStatus status = store.status();
                GroupStatus group = status.topics().get("jobs").groups().get("g");
                assertEquals(List.of(0L, 1L, 1L, 1L),
                        List.of(group.oldestDueMs(), group.finishedJobs(), group.failedAttempts(), group.deadLetters()));
                assertTrue(status.fullRatio() >= 0 && status.fullRatio() <= 1);
            }
        }
    }

    @Test
    void singleJobsAreRetriedAndDiscardedAndTheirGroupIsPausedAndRenamed() throws InterruptedException {
        try (Store store = Store.open(dir)) {
            Topic jobs = store.topic("jobs", TopicKind.QUEUE);
            jobs.send("ä", "1");
            jobs.send("b", "2");
            try (Subscription worker = jobs.subscribe("g", new SubscribeOptions().work(true))) {
                worker.receive().reject("bad\tinput");
            }
            JobPage first = jobs.listJobs(new JobFilter().group("g"), null, 1);
            JobInfo dead = jobs.listJobs(new JobFilter().group("g"), first.next(), 1).jobs().get(0);
            assertEquals("0:0 DEAD 1 bad\tinput", dead.id() + " " + dead.state() + " " + dead.attempts() + " " + dead.error());
            assertArrayEquals(bytes("ä"), dead.key());
            assertEquals(1, jobs.retryJobs(new JobFilter().group("g").state(JobState.DEAD)));
            assertEquals(1, jobs.discardJobs(new JobFilter().group("g").key("b")));

            jobs.pauseGroup("g");
            jobs.renameGroup("g", "h");
            assertEquals("it is paused", store.status().topics().get("jobs").groups().get("h").blocker());
            jobs.resumeGroup("h");
            try (Subscription worker = jobs.subscribe("h", new SubscribeOptions().work(true))) {
                assertEquals("1", worker.receive().valueText());
            }
        }
    }
}
