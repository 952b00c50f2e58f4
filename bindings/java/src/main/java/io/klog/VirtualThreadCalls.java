package io.klog;

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;

/**
 * The backend of virtual threads. A native call holds the thread's carrier, so a function that blocks runs on a platform thread
 * while the virtual thread parks. Only numbers are passed between the two; the caller prepares and reads the call's memory.
 */
final class VirtualThreadCalls implements InvocationHandler {
    /** The width of a lane, and so the sends that can share a sync. Beyond this, more threads cost as much as the saved syncs. */
    static final int WIDTH = 256;
    /** More than the 256 reads that the library lets wait for one key's turn, so that they cannot fill a lane. */
    private static final int WIDTH_OF_ALL = 512;
    /** Thread.isVirtual, or null before Java 19. */
    private static final MethodHandle IS_VIRTUAL = findIsVirtual();

    private final Map<Method, CallLane> lanes = new HashMap<>();

    private VirtualThreadCalls(Predicate<String> blocks, int width) {
        for (Method function : Functions.class.getMethods()) {
            if (blocks.test(function.getName())) {
                lanes.put(function, new CallLane(width));
            }
        }
    }

    /** Initialized by the first call of a virtual thread. */
    static final class Backends {
        /** Moves the functions that block. */
        static final Backend DEFAULT = create(blockingNames()::contains, WIDTH);
        /** Moves every function. It is for appends that sync, and for the later reads of a transaction. */
        static final Backend ALL = create(name -> true, WIDTH_OF_ALL);

        private Backends() {
        }

        private static Backend create(Predicate<String> blocks, int width) {
            return (Backend) Proxy.newProxyInstance(Backend.class.getClassLoader(), new Class<?>[] {Backend.class},
                    new VirtualThreadCalls(blocks, width));
        }

        private static Set<String> blockingNames() {
            Set<String> names = new HashSet<>(Arrays.asList(BlockingFunctions.NAMES));
            // These have a lower cost class, but may sync.
            names.addAll(Arrays.asList("logOpen", "appenderClose", "appendMarker", "appendMarkerWith", "appendManyPacked",
                    "tableAppendIfPacked"));
            // These may wait for a lock that another thread holds during a sync (docs/reference/c-abi.md).
            names.addAll(Arrays.asList("logGetInfo", "offsetForEpoch", "highWatermarkSet", "producers", "groupFetch", "groupList",
                    "cursorResume", "managerList", "managerGetInfo", "managerRefresh", "metricsRead", "metricsList", "metricsText",
                    "highWatermarkRaise", "producerGet", "segments"));
            // Virtual threads call these only with a timeout of 0, and wait in Java.
            names.removeAll(Arrays.asList("wait", "waitForSpace", "jobWait", "cleanAwait", "eventsPoll"));
            return names;
        }
    }

    private static MethodHandle findIsVirtual() {
        try {
            return MethodHandles.publicLookup().findVirtual(Thread.class, "isVirtual", MethodType.methodType(boolean.class));
        } catch (ReflectiveOperationException absent) {
            return null;
        }
    }

    static boolean isCurrentVirtual() {
        try {
            return IS_VIRTUAL != null && (boolean) IS_VIRTUAL.invokeExact(Thread.currentThread());
        } catch (Throwable failure) {
            throw StoreCall.unchecked(failure);
        }
    }

    @Override
    public Object invoke(Object proxy, Method function, Object[] arguments) {
        CallLane lane = lanes.get(function);
        return lane == null ? call(function, arguments) : lane.run(() -> call(function, arguments), CallLimit.of(arguments));
    }

    private static Object call(Method function, Object[] arguments) {
        try {
            return function.invoke(Library.directCalls(), arguments);
        } catch (InvocationTargetException failed) {
            throw StoreCall.unchecked(failed.getCause());
        } catch (IllegalAccessException impossible) {
            throw new AssertionError(impossible);
        }
    }
}
