package io.klog;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;

/** Releases latches, each of which may wait for several signals. */
final class Signal {
    private final Set<CountDownLatch> waiting = ConcurrentHashMap.newKeySet();
    private volatile boolean ended;

    void add(CountDownLatch latch) {
        waiting.add(latch);
        if (ended) {
            latch.countDown();
        }
    }

    void remove(CountDownLatch latch) {
        waiting.remove(latch);
    }

    /** Releases the current latches. */
    void wake() {
        waiting.forEach(CountDownLatch::countDown);
    }

    /** Releases the current latches and all later ones. */
    void end() {
        ended = true;
        wake();
    }

    boolean hasEnded() {
        return ended;
    }
}
