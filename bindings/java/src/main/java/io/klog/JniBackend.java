package io.klog;

import java.nio.ByteBuffer;

/** The functions of klog.h over JNI; src/main/c/klogjni.c is the other side. */
final class JniBackend extends JniFunctions {
    /** In the message of the error if a file is loaded for other classes. These are the JVM's words. */
    static final String TAKEN = "another classloader";
    /**
     * The property from which JNI_OnLoad reads the package of these classes, which a program may have relocated. The literal is
     * interned, so it is also the lock of all copies of this class.
     */
    private static final String PACKAGE_PROPERTY = "klog.jni.package";

    final boolean acquiresArenas;

    /** Throws UnsatisfiedLinkError if the native methods are not bound. */
    private JniBackend() {
        acquiresArenas = canAcquireArenas();
    }

    /** Loads the library; its JNI_OnLoad binds the native methods. */
    static JniBackend open(String path) {
        return bind(() -> System.load(path));
    }

    /** As open, with the file that java.library.path leads to. */
    static JniBackend openSystem(String library) {
        return bind(() -> System.loadLibrary(library));
    }

    private static JniBackend bind(Runnable load) {
        String name = JniBackend.class.getName();
        synchronized (PACKAGE_PROPERTY) {
            System.setProperty(PACKAGE_PROPERTY, name.substring(0, name.lastIndexOf('.') + 1).replace('.', '/'));
            try {
                load.run();
            } finally {
                System.clearProperty(PACKAGE_PROPERTY);
            }
        }
        try {
            return new JniBackend();
        } catch (UnsatisfiedLinkError unbound) {
            // A class loader runs a file's JNI_OnLoad only once, and has done so for a copy of klog in another package.
            throw new UnsatisfiedLinkError("the library is already loaded for klog's classes in another package or in " + TAKEN);
        }
    }

    @Override
    public String name() {
        return "jni";
    }

    @Override
    public native long address(ByteBuffer direct);

    @Override
    public native String text(long address);

    /** Returns the address of a function of klog.h in the loaded library, or 0 if it has none of this name. */
    native long findFunction(String name);

    @Override
    public boolean canUseInPlace(ByteBuffer buffer) {
        return buffer.isDirect() && (acquiresArenas || !mayHaveArena(buffer));
    }

    @Override
    public int readInto(long log, long startOffset, long opts, ByteBuffer direct, long out, long err) {
        Object arena = acquire(direct);
        try {
            return read(log, startOffset, opts, address(direct) + direct.position(), direct.remaining(), out, err);
        } finally {
            release(direct, arena);
        }
    }

    @Override
    public int appendFrom(long log, ByteBuffer direct, long opts, long out, long err) {
        Object arena = acquire(direct);
        try {
            return appendBatches(log, address(direct) + direct.position(), direct.remaining(), opts, out, err);
        } finally {
            release(direct, arena);
        }
    }

    /** Keeps the buffer's memory allocated until the same thread passes the result to {@link #release}. */
    private Object acquire(ByteBuffer direct) {
        return acquiresArenas ? acquireArena(direct) : null;
    }

    private void release(ByteBuffer direct, Object arena) {
        if (arena != null) {
            releaseArena(arena);
        }
        Reachability.fence(direct);
    }

    /** Whether {@link #acquireArena} works on this JVM. */
    private native boolean canAcquireArenas();

    /** Returns false only if the buffer is known not to come from a memory segment. */
    private native boolean mayHaveArena(ByteBuffer direct);

    /**
     * Prevents the buffer's arena from closing. Returns the argument for {@link #releaseArena}, or null if there is no arena.
     * Throws if the arena is closed or confined to another thread.
     */
    private native Object acquireArena(ByteBuffer direct);

    private native void releaseArena(Object arena);

    @Override
    public boolean pins() {
        return false;
    }

    /** A direct buffer cannot be taken back: who looked at it too late would end the process. */
    @Override
    public Pinned pin(long address, long length) {
        throw new UnsupportedOperationException();
    }
}
