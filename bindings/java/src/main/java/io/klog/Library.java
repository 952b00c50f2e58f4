package io.klog;

/** The native library, loaded when it is first needed. */
final class Library {
    private Library() {
    }

    /** The functions for the current thread. A virtual thread does not hold its carrier in those that block. */
    static Backend calls() {
        Backend direct = directCalls();
        return VirtualThreadCalls.isCurrentVirtual() ? VirtualThreadCalls.Backends.DEFAULT : direct;
    }

    /** For a caller that decides itself whether its virtual thread parks. Such calls do not queue with those of {@link #calls}. */
    static Backend parkingCalls(boolean parks) {
        return parks ? VirtualThreadCalls.Backends.ALL : directCalls();
    }

    /** The functions, which run on the calling thread. */
    static Backend directCalls() {
        Backend calls = Loaded.CALLS;
        if (calls == null) {
            // A new error each time, with all that is known: the first one may have been swallowed somewhere.
            UnsatisfiedLinkError error = new UnsatisfiedLinkError(Loaded.FAILURE.getMessage());
            error.initCause(Loaded.FAILURE);
            throw error;
        }
        return calls;
    }

    /** Constants, so that the compiler sees which backend it is. */
    private static final class Loaded {
        static final Backend CALLS;
        static final Throwable FAILURE;

        static {
            Backend calls = null;
            Throwable failure = null;
            try {
                calls = check(loadUninterruptibly());
            } catch (UnsatisfiedLinkError | RuntimeException error) {
                failure = error;
            }
            CALLS = calls;
            FAILURE = failure;
        }

        private Loaded() {
        }

        /** An interrupt closes the file that the library is extracted to, and a failure here is final. */
        private static Backend loadUninterruptibly() {
            boolean interrupted = Thread.interrupted();
            try {
                for (;;) {
                    try {
                        return NativeLoader.load();
                    } catch (UnsatisfiedLinkError error) {
                        if (!Thread.interrupted()) {
                            throw error;
                        }
                        interrupted = true;
                    }
                }
            } finally {
                if (interrupted) {
                    Thread.currentThread().interrupt();
                }
            }
        }

        /** The offsets in {@link Layout} must be those of the library. No buffer is asked for: there is no frame yet. */
        private static Backend check(Backend calls) {
            if (calls.abiCheck(Layout.ABI, Layout.LAYOUT_HASH, 0) != 0) {
                throw new UnsatisfiedLinkError("the classes of klog are of ABI " + Layout.ABI + ", layout "
                        + Long.toHexString(Layout.LAYOUT_HASH) + "; the library is of version " + calls.versionString()
                        + " and does not fit: take both from one build");
            }
            return calls;
        }
    }
}
