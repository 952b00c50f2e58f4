package io.klog;

import java.util.EnumSet;

/** Information about the native library, which is loaded on first use. */
public final class Klog {
    private Klog() {
    }

    /**
     * The version of the native library.
     *
     * @return as text, such as 0.1.0
     */
    public static String libraryVersion() {
        return Library.calls().versionString();
    }

    /**
     * How the library is called. By default, {@code ffm} calls each function over JNI until it is called often.
     *
     * @return {@code jni} or {@code ffm}
     */
    public static String backend() {
        return Library.calls().name();
    }

    /**
     * The codecs that the native library was built with.
     *
     * @return without {@link Compression#CONFIG} and {@link Compression#NONE}, which need none
     */
    public static EnumSet<Compression> codecs() {
        long features = Library.calls().features();
        EnumSet<Compression> codecs = EnumSet.noneOf(Compression.class);
        add(codecs, Compression.GZIP, features & Layout.FEATURE_GZIP);
        add(codecs, Compression.SNAPPY, features & Layout.FEATURE_SNAPPY);
        add(codecs, Compression.LZ4, features & Layout.FEATURE_LZ4);
        add(codecs, Compression.ZSTD, features & Layout.FEATURE_ZSTD);
        return codecs;
    }

    /**
     * The number of objects that were garbage collected while open. The first is logged; {@code -Dklog.debug=true} adds where it
     * was opened.
     *
     * <p>A collected log, cursor, table, write batch, event stream or cancel token is then released, and so is a view unless
     * {@link View#buffer()} was called. A manager, store, subscription or {@link KlogJob} stays open. Do not rely on the collector to
     * release resources in time: native memory does not trigger a collection.
     *
     * @return 0 in a program that closes what it opens
     */
    public static long leaks() {
        return Handle.leaked();
    }

    /**
     * Returns the partition that Kafka's Java producer chooses for a key.
     *
     * @param key the key; null counts as empty
     * @param partitions the topic's partition count
     * @return a number from 0 to partitions - 1
     */
    public static int partitionForKey(byte[] key, int partitions) {
        return (int) Call.number((calls, frame) ->
                calls.partitionForKey(frame.put(key), frame.length(), partitions, frame.number(), frame.error()));
    }

    private static void add(EnumSet<Compression> codecs, Compression codec, long built) {
        if (built != 0) {
            codecs.add(codec);
        }
    }

    /** Whether cursors spoil what they lent before they go on. */
    static final boolean DEBUG = Boolean.getBoolean("klog.debug");
}
