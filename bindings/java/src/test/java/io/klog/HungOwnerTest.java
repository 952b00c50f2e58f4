package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.KlogTimeoutException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Calls to a store whose owner is stopped. They run at once, because each waits 2 seconds for an answer. */
class HungOwnerTest {
    /** Less than the 30 seconds after which a call gives up by itself. */
    private static final int GUARD_SECONDS = 25;

    private final List<String> expected = new ArrayList<>();
    private final List<CompletableFuture<String>> outcomes = new ArrayList<>();

    /** Owns a store until its input ends. */
    static final class Owner {
        public static void main(String[] args) throws Exception {
            Store store = Store.open(Path.of(args[0]));
            System.out.println("open");
            System.in.read();
            store.close();
        }
    }

    private Thread expect(String outcome, Executable call) {
        CompletableFuture<String> result = new CompletableFuture<>();
        Thread thread = new Thread(() -> {
            try {
                call.execute();
                result.complete("returned");
            } catch (KlogException failure) {
                result.complete(failure.status().name() + (Thread.interrupted() ? ", interrupted" : ""));
            } catch (Throwable failure) {
                result.complete(failure.getClass().getSimpleName());
            }
        });
        expected.add(outcome);
        outcomes.add(result);
        thread.start();
        return thread;
    }

    static Process startOwner(Path dir) throws Exception {
        Process owner = new ProcessBuilder(Here.javaCommand("-cp", Here.jar() + ":" + System.getProperty("klog.test.classes"),
                Owner.class.getName(), dir.toString())).start();
        assertEquals("open", owner.inputReader().readLine());
        return owner;
    }

    static void pause(Process owner, Store store) throws Exception {
        pause(owner.toHandle(), store);
    }

    static void pause(ProcessHandle owner, Store store) throws Exception {
        assertEquals(0, Here.run(List.of("sh", "-c", "kill -STOP " + owner.pid())).status());
        // The signal takes a moment to stop every thread.
        assertThrows(KlogException.class, () -> {
            for (;;) {
                store.status(Duration.ofMillis(50));
            }
        });
    }

    @Test
    void theLastAnswerOfStoppedWorkersTimesOut(@TempDir Path dir) throws Exception {
        Process owner = startOwner(dir);
        try (Store store = Store.open(dir); CancelToken stop = new CancelToken()) {
            Topic topic = store.topic("t", TopicKind.QUEUE);
            topic.send("k", "v");
            expect("TIMED_OUT", () -> topic.work("g", 1, job -> {
                pause(owner, store);
                stop.cancel();
            }, null, stop));
            assertEquals(expected.get(0), outcomes.get(0).get(90, TimeUnit.SECONDS));
        } finally {
            owner.destroyForcibly().waitFor();
        }
    }

    @Test
    void theTimeOfASuspendedOwnerDoesNotCountAgainstATimeLimit(@TempDir Path dir) throws Exception {
        Process owner = startOwner(dir);
        try (Store store = Store.open(dir)) {
            Topic topic = store.topic("t", TopicKind.QUEUE);
            topic.send("k", "v");
            AtomicInteger finished = new AtomicInteger();
            topic.work("g", 1, job -> {
                try {
                    pause(owner, store);
                    Thread.sleep(2500);
                } finally {
                    Here.run(List.of("sh", "-c", "kill -CONT " + owner.pid()));
                }
                finished.incrementAndGet();
            }, new SubscribeOptions().attempts(1).timeLimit(Duration.ofSeconds(3)).stopAtEnd(true));
            assertEquals(1, finished.get());
            assertEquals(0, topic.requeue("g"));
        } finally {
            owner.destroyForcibly().waitFor();
        }
    }

    @Test
    void anUpdateDoesNotAskTheOwnerAgainAfterAReadTimesOut(@TempDir Path dir) throws Exception {
        Process owner = startOwner(dir);
        try (Store store = Store.open(dir)) {
            Topic topic = store.topic("t", TopicKind.TABLE);
            AtomicInteger runs = new AtomicInteger();
            assertThrows(KlogTimeoutException.class, () -> store.update(tx -> {
                assertEquals(1, runs.incrementAndGet());
                // Another request would find this conflict, and run the function again.
                tx.get(topic, "changed");
                topic.send("changed", "v");
                pause(owner, store);
                try {
                    tx.get(topic, "unanswered");
                } finally {
                    assertEquals(0, Here.run(List.of("sh", "-c", "kill -CONT " + owner.pid())).status());
                }
            }, Duration.ofSeconds(2)));
        } finally {
            owner.destroyForcibly().waitFor();
        }
    }

    @Test
    void anInterruptOrATimeoutEndsACall(@TempDir Path dir) throws Exception {
        Process owner = startOwner(dir);
        try (Store store = Store.open(dir); CancelToken stop = new CancelToken()) {
            Topic topic = store.topic("t", TopicKind.HISTORY);
            Subscription from = topic.subscribe(null);
            Subscription worker = topic.subscribe(null);
            Subscription early = topic.subscribe(null);
            expect("returned", () -> early.receive(Duration.ofSeconds(1)));
            Thread.sleep(200);
            pause(owner, store);
            List<Thread> interrupted = List.of(expect("InterruptedException", from::receive),
                    expect("OUTCOME_UNKNOWN, interrupted", () -> topic.send("k", "v")),
                    expect("OUTCOME_UNKNOWN, interrupted", () -> store.update(tx -> tx.send(topic, "k", "v"))));
            expect("returned", () -> worker.receive(Deadline.in(null), stop));
            expect("returned", () -> topic.work("g", 1, job -> { }, null, stop));
            Duration brief = Duration.ofMillis(50);
            expect("TIMED_OUT", () -> store.topic("u", TopicKind.QUEUE, null, brief));
            expect("TIMED_OUT", () -> store.status(brief));
            expect("TIMED_OUT", () -> store.metrics(brief));
            expect("TIMED_OUT", () -> store.update(tx -> tx.get(topic, "k"), brief));
            expect("TIMED_OUT", () -> topic.get(new byte[1], brief));
            expect("TIMED_OUT", () -> topic.subscribe(null, null, brief));
            expect("OUTCOME_UNKNOWN", () -> store.deleteTopic("u", brief));
            expect("OUTCOME_UNKNOWN", () -> topic.deleteGroup("g", brief));
            expect("OUTCOME_UNKNOWN", () -> topic.requeue("g", brief));
            // Lets the calls reach the library.
            Thread.sleep(1000);
            interrupted.forEach(Thread::interrupt);
            stop.cancel();
            CompletableFuture.allOf(outcomes.toArray(CompletableFuture<?>[]::new)).get(GUARD_SECONDS, TimeUnit.SECONDS);
            assertEquals(expected, outcomes.stream().map(CompletableFuture::join).toList());
        } finally {
            owner.destroyForcibly().waitFor();
        }
    }
}
