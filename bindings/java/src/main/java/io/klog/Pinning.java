package io.klog;

/**
 * Tells whether a virtual thread keeps its carrier while it waits, as it does inside a monitor before Java 24. Such a thread must not
 * wait for other virtual threads, because they may never get a carrier.
 */
final class Pinning {
    private static final boolean MONITORS_PIN = System.getProperty("java.specification.version", "").matches("19|2[0-3]");
    private static final CallLane OBSERVERS = new CallLane(4);

    private Pinning() {
    }

    /** It costs two thread switches on the affected versions. */
    static boolean isCurrentPinned() {
        if (!MONITORS_PIN || !VirtualThreadCalls.isCurrentVirtual()) {
            return false;
        }
        Thread caller = Thread.currentThread();
        return OBSERVERS.run(() -> caller == Thread.currentThread() || parksOnCarrier(caller), null);
    }

    /** These versions show it only in toString, which ends with "]/state@carrier" while the thread has a carrier. */
    private static boolean parksOnCarrier(Thread thread) {
        for (;;) {
            String text = thread.toString();
            String state = text.substring(text.lastIndexOf(']') + 1);
            if (!state.contains("@") || state.contains("waiting@")) {
                return state.contains("@");
            }
            Thread.yield();
        }
    }
}
