package io.klog;

import java.lang.invoke.MethodHandles;
import java.util.Arrays;

/**
 * Decides for each function whether it is still called over JNI. java.lang.foreign saves nanoseconds per call, but generates and
 * loads hundreds of classes first. So a function is bound only once it is hot, and in the background, where no call waits for it.
 *
 * <p>The arrays need no lock. A lost count or a stale flag only keeps a function on JNI for longer, and the JVM publishes each
 * method handle with the initialization of its class.
 */
final class CallTiers {
    /** A program that makes fewer calls of each function never pays for java.lang.foreign. */
    private static final int HOT_CALLS = 100_000;

    /** Null if all calls use java.lang.foreign. */
    final JniBackend jni;
    private final boolean[] usesJni;
    private final int[] calls;

    CallTiers(int functions, JniBackend jni) {
        this.jni = jni;
        usesJni = new boolean[functions];
        calls = new int[functions];
        Arrays.fill(usesJni, jni != null);
    }

    boolean usesJni(int function) {
        return usesJni[function];
    }

    /** Counts a call over JNI. Returns true if the function must now be promoted. */
    boolean becomesHot(int function) {
        int count = calls[function];
        if (count == HOT_CALLS) {
            return false;
        }
        calls[function] = count + 1;
        return count + 1 == HOT_CALLS;
    }

    /** Initializes the class that holds the function's method handle, and then switches the calls to it. */
    void promote(int function, Class<?> holder) {
        try {
            Thread binder = new Thread(null, () -> bind(function, holder), "klog-bind", 0, false);
            binder.setDaemon(true);
            binder.setContextClassLoader(null);
            binder.start();
        } catch (OutOfMemoryError noThread) {
            // Try again after as many calls.
            calls[function] = 0;
        }
    }

    private void bind(int function, Class<?> holder) {
        try {
            MethodHandles.privateLookupIn(holder, MethodHandles.lookup()).ensureInitialized(holder);
            usesJni[function] = false;
        } catch (IllegalAccessException | LinkageError refused) {
            // The JVM may deny native access to java.lang.foreign alone. The function then stays on JNI.
        }
    }
}
