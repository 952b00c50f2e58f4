package io.klog;

import io.klog.errors.KlogCancelledException;
import java.time.Duration;
import java.util.Objects;

/** The calls of a {@link Topic} that open a subscription. */
final class SubscribeCalls {
    private SubscribeCalls() {
    }

    static Subscription subscribe(Topic topic, String group, SubscribeOptions options, Duration timeout) {
        StoreCall join = join(topic, group, options, 0);
        // Without a timeout, it outlasts a hung owner.
        return new Subscription(topic, Call.number((calls, frame) ->
                join.with(calls, frame, timeout == null ? StoreCall.in(frame, -1, 0, 0) : StoreCall.in(frame, timeout))));
    }

    static void work(Topic topic, String group, int workers, Topic.Handler handler, SubscribeOptions options, CancelToken cancel)
            throws InterruptedException {
        Objects.requireNonNull(handler, "handler");
        if (workers < 1) {
            throw new IllegalArgumentException("workers is " + workers + "; it must be at least 1");
        }
        Signal cancelled = cancel == null ? new Signal() : cancel.signal;
        try (CancelToken stop = new CancelToken(); Subscription jobs = subscribeWorkers(topic, group, options, 0, cancelled)) {
            if (jobs != null) {
                SubscribeOptions with = options == null ? new SubscribeOptions() : options;
                new Workers("klog-" + topic.name() + "-" + group, jobs, handler, cancelled, stop, with).run(workers);
            }
        }
    }

    static Subscription subscribeToDrain(Topic topic, String group, SubscribeOptions options) throws InterruptedException {
        SubscribeOptions unlimited = options == null ? null : options.withoutTimeLimit();
        return subscribeWorkers(topic, group, unlimited, Layout.SUBSCRIBE_STOP_AT_END, new Signal());
    }

    private static StoreCall join(Topic topic, String group, SubscribeOptions options, int flags) {
        SubscribeOptions with = options == null ? new SubscribeOptions() : options;
        return (calls, frame, call) -> calls.storeSubscribe(topic.store.handle.id, frame.put(topic.name()), frame.length(),
                frame.put(group == null ? "" : group), frame.length(), with.in(frame, flags), call, frame.number(), frame.error());
    }

    /** Returns null if cancel has ended first. */
    private static Subscription subscribeWorkers(Topic topic, String group, SubscribeOptions options, int flags, Signal cancel)
            throws InterruptedException {
        StoreCall join = join(topic, group, options, Layout.SUBSCRIBE_WORK | flags);
        try {
            return new Subscription(topic, Call.number((calls, frame) -> Interruption.call(join, frame, -1, 0, cancel)));
        } catch (KlogCancelledException cancelled) {
            StoreCall.checkInterrupt();
            return null;
        }
    }
}
