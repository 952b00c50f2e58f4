package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.klog.errors.InvalidArgumentException;
import io.klog.errors.InvalidTopicException;
import io.klog.errors.KlogClosedException;
import io.klog.errors.LogFullException;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/** Runs the tables of cases that all bindings share. tests/data/store-arguments.txt describes their format. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class TablesTest {
    private static final Duration NEGATIVE = Duration.ofSeconds(-5);
    private static final Duration BRIEF = Duration.ofMillis(20);
    private static final When IN_AN_HOUR = When.after(Duration.ofHours(1));

    private final SubscribeOptions workOptions = new SubscribeOptions().attempts(1);
    private Store store;
    private Topic jobs;
    private CancelToken stop;
    /** The result of a case that throws nothing. */
    private String result = "ok";

    interface Action {
        void run() throws Exception;
    }

    @BeforeEach
    void open(@TempDir Path dir) throws InterruptedException {
        store = Store.open(dir, new StoreOptions().logger((level, message, thrown) -> { }));
        jobs = store.topic("jobs", TopicKind.QUEUE);
        stop = new CancelToken();
    }

    @AfterEach
    void close() {
        stop.close();
        store.close();
    }

    static List<Arguments> rows() throws IOException {
        List<Arguments> rows = new ArrayList<>();
        for (String table : List.of("arguments", "waits", "shutdown")) {
            for (String line : Files.readAllLines(Here.root().resolve("tests/data/store-" + table + ".txt"))) {
                if (!line.isBlank() && !line.startsWith("#")) {
                    String[] words = line.split(" +");
                    rows.add(Arguments.of(table, words[0], Arrays.stream(words).filter(word -> word.startsWith("java="))
                            .map(word -> word.substring("java=".length())).findFirst().orElse(words[1])));
                }
            }
        }
        return rows;
    }

    @ParameterizedTest(name = "{1}")
    @MethodSource("rows")
    void eachCaseHasTheResultInItsTable(String table, String name, String expected) throws Exception {
        try {
            switch (table) {
                case "arguments" -> runArgument(name);
                case "waits" -> runWait(name);
                default -> runShutdown(name);
            }
        } catch (IllegalArgumentException | InvalidArgumentException | InvalidTopicException invalid) {
            result = "invalid";
        } catch (KlogClosedException closed) {
            result = "closed";
        } catch (LogFullException full) {
            result = "full";
        } catch (InterruptedException cancelled) {
            result = "cancelled";
        }
        assertEquals(expected, result, name);
    }

    private void runArgument(String name) throws Exception {
        switch (name) {
            case "negative-delay" -> later(When.after(NEGATIVE), "a");
            case "past-time" -> later(When.at(Instant.now().plus(NEGATIVE)), "a");
            case "negative-interval" -> later(When.every(NEGATIVE), "a");
            case "zero-interval" -> later(When.every(Duration.ZERO), "a");
            case "empty-id" -> later(IN_AN_HOUR, "");
            case "negative-postponement" -> withRecord(true).receive().postpone(NEGATIVE);
            case "negative-retry-delay" -> jobs.subscribe("g", worker().delays(NEGATIVE));
            case "no-retry-delays" -> jobs.subscribe("g", worker().delays());
            case "negative-time-limit" -> jobs.subscribe("g", worker().timeLimit(NEGATIVE));
            case "zero-time-limit" -> jobs.subscribe("g", worker().timeLimit(Duration.ZERO));
            case "zero-attempts" -> jobs.subscribe("g", worker().attempts(0));
            case "empty-group" -> jobs.subscribe("");
            case "zero-partitions" -> declare(new TopicOptions().partitions(0));
            case "negative-max-age" -> declare(new TopicOptions().maxAge(NEGATIVE));
            case "zero-workers" -> jobs.work("g", 0, job -> { });
            case "zero-batch" -> jobs.subscribe("g").receiveMany(0);
            case "zero-page" -> jobs.listJobs(new JobFilter(), null, 0);
            case "nul-in-id" -> later(IN_AN_HOUR, "a\0x");
            case "nul-in-cron" -> later(When.cron("0 7 * * *\0x", "UTC"), "a");
            case "nul-in-zone" -> later(When.cron("0 7 * * *", "UTC\0x"), "a");
            case "nul-in-cancelled-id" -> jobs.cancelSend("a\0x");
            case "nul-in-filter-id" -> jobs.discardJobs(new JobFilter().id("a\0x"));
            case "nul-in-filter-group" -> {
                jobs.subscribe("g");
                jobs.listJobs(new JobFilter().group("g\0x"), null, 1);
            }
            case "nul-in-page" -> {
                later(IN_AN_HOUR, "a");
                later(IN_AN_HOUR, "b");
                jobs.listJobs(new JobFilter(), jobs.listJobs(new JobFilter(), null, 1).next() + "\0x", 1);
            }
            case "nul-in-topic" -> store.topic("jobs\0x", TopicKind.QUEUE);
            case "nul-in-group" -> declare(new TopicOptions().groups("g\0x"));
            case "nul-in-config" -> declare(new TopicOptions().config("max.message.bytes", "1000\0x"));
            default -> throw new AssertionError("no case " + name);
        }
    }

    private void runWait(String name) throws Exception {
        switch (name) {
            case "receive-timeout" -> received(jobs.subscribe("g").receive(BRIEF));
            case "receive-negative-timeout" -> received(jobs.subscribe("g").receive(NEGATIVE));
            case "receive-at-end" -> received(jobs.subscribe("g", new SubscribeOptions().stopAtEnd(true)).receive());
            case "receive-cancelled" -> during(receiving(jobs.subscribe("g")), Thread.currentThread()::interrupt);
            case "receive-zero-timeout" -> received(withRecord(false).receive(Duration.ZERO));
            case "receive-woken" -> during(receiving(jobs.subscribe("g")), () -> jobs.send(null, "v"));
            case "send-timeout" -> SubtasksTest.fullQueue(store).send(null, SubtasksTest.BLOCK, BRIEF);
            case "send-cancelled" -> during(sending(), Thread.currentThread()::interrupt);
            case "send-woken" -> during(sending(), () ->
                    store.topic("full", TopicKind.QUEUE).subscribe("slow", new SubscribeOptions().stopAtEnd(true)).forEach(Message::ack));
            case "time-limit-during-send" -> {
                Topic full = SubtasksTest.fullQueue(store);
                AtomicBoolean hasRun = new AtomicBoolean();
                workOptions.timeLimit(Duration.ofSeconds(1)).stopAtEnd(true);
                work(job -> {
                    if (!hasRun.getAndSet(true)) {
                        full.send(null, SubtasksTest.TOO_MUCH);
                        job.reject("the send was stored");
                    }
                });
            }
            default -> throw new AssertionError("no case " + name);
        }
    }

    private void runShutdown(String name) throws Exception {
        switch (name) {
            case "close-twice" -> {
                store.close();
                store.close();
            }
            case "send-after-close" -> {
                store.close();
                jobs.send(null, "v");
            }
            case "close-during-receive" -> during(receiving(jobs.subscribe("g")), store::close);
            case "close-during-send" -> during(sending(), store::close);
            case "close-during-work" -> during(() -> jobs.work("g", 1, job -> { }), store::close);
            case "unsubscribe-during-receive" -> {
                Subscription from = jobs.subscribe("g");
                during(receiving(from), from::close);
            }
            case "ack-after-unsubscribe" -> {
                Subscription from = withRecord(false);
                Message message = from.receive();
                from.close();
                message.ack();
            }
            case "stop-before-work" -> {
                stop.cancel();
                work(job -> { });
            }
            case "stop-then-return" -> work(job -> stop.cancel());
            case "stop-then-fail" -> work(job -> {
                stop.cancel();
                throw new IOException("no route");
            });
            case "stop-then-reject" -> work(job -> {
                stop.cancel();
                job.reject("");
            });
            case "stop-during-send" -> {
                Topic full = SubtasksTest.fullQueue(store);
                work(job -> during(() -> full.send(null, SubtasksTest.TOO_MUCH), stop::cancel));
            }
            default -> throw new AssertionError("no case " + name);
        }
    }

    private static SubscribeOptions worker() {
        return new SubscribeOptions().work(true);
    }

    private void later(When when, String id) throws InterruptedException {
        jobs.sendLater(null, "v", when, id);
    }

    private void declare(TopicOptions options) {
        store.topic("jobs", TopicKind.QUEUE, options);
    }

    private Subscription withRecord(boolean work) throws InterruptedException {
        jobs.send(null, "v");
        return jobs.subscribe("g", new SubscribeOptions().work(work));
    }

    private void received(Message message) {
        result = message == null ? "none" : "ok";
    }

    private Action receiving(Subscription from) {
        return () -> received(from.receive());
    }

    private Action sending() {
        Topic full = SubtasksTest.fullQueue(store);
        return () -> full.send(null, SubtasksTest.BLOCK);
    }

    /** Runs an action on a new thread, once another thread is in a timed wait, as all waits of the binding are. */
    static FutureTask<Void> onceWaiting(Thread waiter, Action action) {
        FutureTask<Void> task = new FutureTask<>(() -> {
            while (waiter.getState() != Thread.State.TIMED_WAITING) {
                Thread.sleep(1);
            }
            action.run();
            return null;
        });
        new Thread(task).start();
        return task;
    }

    /** Makes a call on this thread, and runs an action while it waits. */
    private static void during(Action call, Action action) throws Exception {
        FutureTask<Void> acted = onceWaiting(Thread.currentThread(), action);
        try {
            call.run();
        } finally {
            acted.get(30, TimeUnit.SECONDS);
        }
    }

    private void work(Topic.Handler handler) throws InterruptedException {
        withRecord(true).close();
        jobs.work("g", 1, handler, workOptions, stop);
        List<JobInfo> left = jobs.listJobs(new JobFilter().group("g"), null, 1).jobs();
        result = left.isEmpty() ? "finished" : switch (left.get(0).state()) {
            case DEAD -> "dead";
            case WAITING, DELAYED -> "waiting";
            default -> left.toString();
        };
    }
}
