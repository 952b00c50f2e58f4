import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.JobFilter;
import io.klog.Message;
import io.klog.Store;
import io.klog.Topic;
import io.klog.TopicKind;
import io.klog.When;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Tests a handler and a delayed job without waiting. Run it with JUnit 5. */
class ReminderTest {
    private final List<String> sent = new ArrayList<>();
    private Store store;
    private Topic mails;

    /** The application. It welcomes a user, and reminds them a day later. */
    private void handle(Message job) throws InterruptedException {
        if (job.key() == null) {
            throw new IllegalArgumentException("no address");
        }
        sent.add(job.valueText());
        if ("welcome".equals(job.valueText())) {
            mails.sendLater(job.keyText(), "reminder", When.after(Duration.ofDays(1)), job.keyText());
        }
    }

    @BeforeEach
    void open(@TempDir Path dir) throws InterruptedException {
        store = Store.open(dir);
        mails = store.topic("mails", TopicKind.QUEUE);
    }

    @AfterEach
    void close() {
        store.close();
    }

    @Test
    void aReminderFollowsADayLater() throws Exception {
        mails.send("alice", "welcome");
        assertEquals(1, mails.drain("mailer", this::handle));

        JobFilter reminder = new JobFilter().id("alice");
        long dueMs = mails.listJobs(reminder, null, 1).jobs().get(0).dueMs();
        assertTrue(dueMs > System.currentTimeMillis() + Duration.ofHours(23).toMillis());
        mails.retryJobs(reminder);
        assertEquals(1, mails.drain("mailer", this::handle));
        assertEquals(List.of("welcome", "reminder"), sent);
    }

    @Test
    void aMailWithoutAnAddressFails() throws Exception {
        mails.send(null, "welcome");
        assertThrows(IllegalArgumentException.class, () -> mails.drain("mailer", this::handle));
    }
}
