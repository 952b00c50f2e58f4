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

    private JniBackend() {
    }

    /** Loads the library; its JNI_OnLoad binds the native methods. */
    static Backend open(String path) {
        return bind(() -> System.load(path));
    }

    /** As open, with the file that java.library.path leads to. */
    static Backend openSystem(String library) {
        return bind(() -> System.loadLibrary(library));
    }

    private static Backend bind(Runnable load) {
        String name = JniBackend.class.getName();
        synchronized (PACKAGE_PROPERTY) {
            System.setProperty(PACKAGE_PROPERTY, name.substring(0, name.lastIndexOf('.') + 1).replace('.', '/'));
            try {
                load.run();
            } finally {
                System.clearProperty(PACKAGE_PROPERTY);
            }
        }
        Backend calls = new JniBackend();
        try {
            calls.versionNumber();
        } catch (UnsatisfiedLinkError unbound) {
            // A class loader runs a file's JNI_OnLoad only once, and has done so for a copy of klog in another package.
            throw new UnsatisfiedLinkError("the library is already loaded for klog's classes in another package or in " + TAKEN);
        }
        return calls;
    }

    @Override
    public String name() {
        return "jni";
    }

    @Override
    public native long address(ByteBuffer direct);

    @Override
    public native String text(long address);

    @Override
    public int readInto(long log, long startOffset, long opts, ByteBuffer direct, long out, long err) {
        int status = read(log, startOffset, opts, address(direct) + direct.position(), direct.remaining(), out, err);
        Reachability.fence(direct);
        return status;
    }

    @Override
    public int appendFrom(long log, ByteBuffer direct, long opts, long out, long err) {
        int status = appendBatches(log, address(direct) + direct.position(), direct.remaining(), opts, out, err);
        Reachability.fence(direct);
        return status;
    }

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
