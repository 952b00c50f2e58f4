package io.klog;

/** A batch compression codec. */
public enum Compression {
    /** The topic's {@code compression.type}; "producer" there means none. */
    CONFIG(0),
    /** No compression. */
    NONE(1),
    /** gzip. */
    GZIP(2),
    /** snappy. */
    SNAPPY(3),
    /** lz4. */
    LZ4(4),
    /** zstd. */
    ZSTD(5);

    private final int code;

    Compression(int code) {
        this.code = code;
    }

    /** As in klog.h. */
    int code() {
        return code;
    }
}
