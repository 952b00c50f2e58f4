package io.klog;

import io.klog.errors.NotHeldException;
import java.time.Duration;
import java.util.Objects;

/** The loop of {@link Topic#drain}. */
final class Drain {
    private Drain() {
    }

    static long run(Topic topic, String group, Topic.Handler handler, SubscribeOptions options) throws Exception {
        Objects.requireNonNull(handler, "handler");
        long total = 0;
        long before;
        // Subscribing makes the scheduled sends that are due. The handlers of a round may add more.
        do {
            before = total;
            try (Subscription jobs = SubscribeCalls.subscribeToDrain(topic, group, options)) {
                for (Message job = jobs.receive(Duration.ZERO); job != null; job = jobs.receive(Duration.ZERO)) {
                    runJob(handler, job);
                    total++;
                }
            }
        } while (total > before);
        return total;
    }

    private static void runJob(Topic.Handler handler, Message job) throws Exception {
        HandlerScope scope = new HandlerScope(null, job.delivery);
        job.scope = scope;
        HandlerScope outer = scope.enter();
        try {
            handler.handle(job);
        } catch (Throwable thrown) {
            fail(job, thrown);
            throw thrown;
        } finally {
            scope.end();
            HandlerScope.restore(outer);
        }
        try {
            job.ack();
        } catch (NotHeldException ignored) {
            // The handler has answered.
        }
    }

    private static void fail(Message job, Throwable thrown) {
        try {
            if (Workers.isFull(thrown)) {
                job.awaitSpace(Workers.describe(thrown));
            } else {
                job.retry(Workers.describe(thrown));
            }
        } catch (KlogException | IllegalStateException unanswered) {
            thrown.addSuppressed(unanswered);
        }
    }
}
