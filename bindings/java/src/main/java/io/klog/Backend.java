package io.klog;

import java.nio.ByteBuffer;

/**
 * The functions of klog.h, one method each, over JNI or over java.lang.foreign.
 *
 * <p>Nothing is translated here: a handle is its id, a pointer or a size is a long, the answer is the status. Structs are
 * laid out by the callers, in direct memory, at the offsets of {@link Layout}; so they are so once for both ways.
 * Whoever calls keeps the buffers reachable until the call is over ({@link Reachability}).
 */
interface Backend extends Functions {
    /** How this one calls, for {@link Klog#backend()}. */
    String name();

    /** The address of the first byte of a direct buffer, wherever its position is. It does not keep an arena open. */
    long address(ByteBuffer direct);

    /** The text, ended by a NUL, that is at an address. */
    String text(long address);

    /**
     * Whether a buffer of the program may be passed to {@link #readInto} and {@link #appendFrom}. Any other must be copied with
     * the methods of ByteBuffer, which check its arena.
     */
    boolean canUseInPlace(ByteBuffer buffer);

    /**
     * As {@link #read}, into a direct buffer from its position to its limit. The buffer's arena, if it has one, cannot be closed
     * during the call. Throws if that arena is already closed, or is confined to another thread.
     */
    int readInto(long log, long startOffset, long opts, ByteBuffer direct, long out, long err);

    /** As {@link #appendBatches}, from a direct buffer of the caller's, which is held as that of {@link #readInto}. */
    int appendFrom(long log, ByteBuffer direct, long opts, long out, long err);

    /** Whether {@link #pin} can be called. */
    boolean pins();

    /** Lends memory of the library to the thread that asks, and to no other. */
    Pinned pin(long address, long length);
}
