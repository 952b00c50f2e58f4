package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Path;
import java.time.Instant;
import java.time.LocalTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A schedule follows its ZoneId. */
class CronZoneTest {
    @TempDir
    Path dir;

    private LocalTime nextTime(When when, ZoneId zone) throws InterruptedException {
        try (Store store = Store.open(dir)) {
            Topic jobs = store.topic("jobs", TopicKind.QUEUE);
            jobs.sendLater("k", "v", when, "s");
            return LocalTime.ofInstant(Instant.ofEpochMilli(jobs.listJobs(new JobFilter(), null, 1).jobs().get(0).dueMs()), zone);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"Europe/Berlin", "Asia/Kolkata", "UTC", "Z", "+14:00", "GMT-05:00"})
    void theSendIsDueAtTheLocalTime(String name) throws InterruptedException {
        ZoneId zone = ZoneId.of(name);
        assertEquals(LocalTime.of(7, 30), nextTime(When.cron("30 7 * * *", zone), zone));
    }

    @Test
    void noZoneIsUtc() throws InterruptedException {
        assertEquals(LocalTime.of(7, 30), nextTime(When.cron("30 7 * * *", null), ZoneOffset.UTC));
        assertEquals(LocalTime.of(8, 30), nextTime(When.cron("30 8 * * *", (ZoneId) null), ZoneOffset.UTC));
    }

    @Test
    void anOffsetWithoutANameIsRefused() {
        assertThrows(IllegalArgumentException.class, () -> When.cron("@daily", ZoneId.of("+05:30")));
    }
}
