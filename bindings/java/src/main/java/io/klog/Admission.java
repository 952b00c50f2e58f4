package io.klog;

import java.util.concurrent.Semaphore;
import java.util.function.Supplier;

/**
 * Limits the virtual threads that are making one kind of call to one store. A queued call holds about 20 KiB of direct memory, which a
 * burst could exhaust, so the others wait here before they take any. It also leaves threads for other stores if an owner hangs.
 */
final class Admission {
    private static final int CALLS_MAX = VirtualThreadCalls.WIDTH;

    private final Semaphore places = new Semaphore(CALLS_MAX, true);

    /** Returns whether it has taken a place. The call goes ahead in either case, and reports its own timeout or interrupt. */
    boolean enter(Deadline deadline) {
        return VirtualThreadCalls.isCurrentVirtual() && KeyGates.admit(places, deadline);
    }

    void leave(boolean hasPlace) {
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
