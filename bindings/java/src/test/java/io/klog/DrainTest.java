package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Running the due jobs in a test. */
class DrainTest extends OwnerAndClient {
    @ParameterizedTest
    @EnumSource
    void itRunsTheDueJobsAndTheirSendsOnThisThread(Role role) throws Exception {
        Topic jobs = store(role).topic("jobs", TopicKind.QUEUE);
        Thread caller = Thread.currentThread();
        List<String> seen = new ArrayList<>();
        Topic.Handler handler = job -> {
            assertSame(caller, Thread.currentThread());
            assertNotNull(HandlerScope.currentDelivery());
            job.executor(Runnable::run).execute(() -> seen.add(job.valueText()));
            if (seen.size() == 1) {
                jobs.send("k", "sent");
            } else if (seen.size() == 2) {
                jobs.sendLater("k", "later", When.after(Duration.ofHours(1)), null);
                jobs.sendLater("k", "due", When.after(Duration.ZERO), null);
            } else {
                job.reject("its own answer");
            }
        };
        jobs.send("k", "first");
        assertEquals(3, jobs.drain("g", handler));
        assertEquals(0, jobs.drain("g", handler));
        assertEquals(List.of("first", "sent", "due"), seen);
        assertNull(HandlerScope.currentDelivery());
    }

    @ParameterizedTest
    @EnumSource
    void theFirstFailureCostsAnAttemptAndIsThrown(Role role) throws Exception {
        Topic jobs = store(role).topic("jobs", TopicKind.QUEUE);
        SubscribeOptions slow = new SubscribeOptions().delays(Duration.ofHours(1));
        for (String key : List.of("a", "b", "c")) {
            jobs.send(key, key);
        }
        assertThrows(AssertionError.class, () -> jobs.drain("g", job -> assertEquals("other", job.valueText()), slow));
        assertThrows(IOException.class, () -> jobs.drain("g", job -> {
            throw new IOException("refused");
        }, slow));
        assertEquals(1, jobs.drain("g", job -> assertEquals("c", job.valueText()), slow));
        List<JobInfo> left = jobs.listJobs(new JobFilter().group("g"), null, 10).jobs();
        assertEquals(List.of(1L, 1L), left.stream().map(JobInfo::attempts).toList());
        assertEquals("java.io.IOException: refused", left.get(1).error());
    }

    @ParameterizedTest
    @EnumSource
    void itIgnoresTheTimeLimit(Role role) throws Exception {
        Topic jobs = store(role).topic("jobs", TopicKind.QUEUE);
        SubscribeOptions limited = new SubscribeOptions().timeLimit(Duration.ofMillis(1)).delays(Duration.ZERO);
        jobs.send("k", "slow");
        assertEquals(1, jobs.drain("g", job -> Thread.sleep(200), limited));
    }
}
