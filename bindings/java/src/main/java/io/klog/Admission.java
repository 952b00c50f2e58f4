package io.klog;

import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** Limits the threads that are making one kind of call to one store. The others wait here, for as long as {@link CallLimit} allows. */
final class Admission {
    static final int READS_MAX = VirtualThreadCalls.WIDTH;
    /** Twice as many as a lane runs, so that the threads that a sync releases together find their next calls without being woken. */
    static final int WRITES_MAX = 2 * VirtualThreadCalls.WIDTH;
    /** The attempts of waits for keys. Few, so that a burst of them does not queue ahead of the store's other calls. */
    static final int KEY_WAITS_MAX = 16;

    private final Semaphore places;
    private final BooleanSupplier isCurrentLimited;

    private Admission(int places, BooleanSupplier isCurrentLimited) {
        this.places = new Semaphore(places, true);
        this.isCurrentLimited = isCurrentLimited;
    }

    static Admission ofAllThreads(int places) {
        return new Admission(places, () -> true);
    }

    /**
     * A call in a lane's queue holds about 20 KiB of direct memory, which a burst could exhaust, so the others wait before they take
     * any. That also leaves threads for other stores if an owner hangs.
     */
    static Admission ofVirtualThreads(int places) {
        return new Admission(places, VirtualThreadCalls::isCurrentVirtual);
    }

    /**
     * Returns whether it has taken a place. The call goes ahead in either case, and reports its own timeout or interrupt. A pinned
     * thread does not wait, because the holders may need its carrier. There are no more such threads than carriers.
     */
    boolean enter(Deadline deadline) {
        try {
            return isCurrentLimited.getAsBoolean() && (places.tryAcquire(0, TimeUnit.MILLISECONDS)
                    || !Pinning.isCurrentPinned() && places.tryAcquire(deadline.leftMs(CallLimit.startQueueing()), TimeUnit.MILLISECONDS));
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return false;
        }
    }

    /** Must follow each enter. */
    void leave(boolean hasPlace) {
        CallLimit.endQueueing();
        if (hasPlace) {
            places.release();
        }
    }

    <T> T run(Deadline deadline, Supplier<T> call) {
        boolean hasPlace = enter(deadline);
        try {
            return call.get();
        } finally {
            leave(hasPlace);
        }
    }
}
