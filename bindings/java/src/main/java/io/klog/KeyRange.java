package io.klog;

/** Selects the keys that match all that is set. Keys compare as unsigned bytes, and the empty key is a key like any other. */
public final class KeyRange {
    private byte[] prefix;
    private byte[] start;
    private byte[] end;
    private byte[] after;

    /** Creates a range of all keys. */
    public KeyRange() {
    }

    /**
     * Selects the keys that start with a prefix.
     *
     * @param key null for no bound
     * @return this
     */
    public KeyRange prefix(byte[] key) {
        prefix = key == null ? null : key.clone();
        return this;
    }

    /**
     * As {@link #prefix(byte[])}, for a key in UTF-8.
     *
     * @param key null for no bound
     * @return this
     */
    public KeyRange prefix(String key) {
        return prefix(StoreCall.utf8(key));
    }

    /**
     * Sets the lowest key.
     *
     * @param key null for no bound
     * @return this
     */
    public KeyRange start(byte[] key) {
        start = key == null ? null : key.clone();
        return this;
    }

    /**
     * As {@link #start(byte[])}, for a key in UTF-8.
     *
     * @param key null for no bound
     * @return this
     */
    public KeyRange start(String key) {
        return start(StoreCall.utf8(key));
    }

    /**
     * Sets the key before which the range ends.
     *
     * @param key null for no bound
     * @return this
     */
    public KeyRange end(byte[] key) {
        end = key == null ? null : key.clone();
        return this;
    }

    /**
     * As {@link #end(byte[])}, for a key in UTF-8.
     *
     * @param key null for no bound
     * @return this
     */
    public KeyRange end(String key) {
        return end(StoreCall.utf8(key));
    }

    /**
     * Sets the key after which the range starts. To resume a scan, pass the last key that it returned. A reverse scan continues
     * below it.
     *
     * @param key null for no bound
     * @return this
     */
    public KeyRange after(byte[] key) {
        after = key == null ? null : key.clone();
        return this;
    }

    /**
     * As {@link #after(byte[])}, for a key in UTF-8.
     *
     * @param key null for no bound
     * @return this
     */
    public KeyRange after(String key) {
        return after(StoreCall.utf8(key));
    }

    /** Null gives a range of all keys. */
    static KeyRange copyOf(KeyRange range) {
        return range == null ? new KeyRange() : new KeyRange().prefix(range.prefix).start(range.start).end(range.end).after(range.after);
    }

    long in(Frame frame) {
        long range = frame.in(Layout.KEY_RANGE_SIZE);
        frame.inLong(Layout.KEY_RANGE_PREFIX, frame.put(prefix));
        frame.inLong(Layout.KEY_RANGE_PREFIX_LEN, frame.length());
        frame.inLong(Layout.KEY_RANGE_START, frame.put(start));
        frame.inLong(Layout.KEY_RANGE_START_LEN, frame.length());
        frame.inLong(Layout.KEY_RANGE_END, frame.put(end));
        frame.inLong(Layout.KEY_RANGE_END_LEN, frame.length());
        frame.inLong(Layout.KEY_RANGE_AFTER, frame.put(after));
        frame.inLong(Layout.KEY_RANGE_AFTER_LEN, frame.length());
        return range;
    }
}
