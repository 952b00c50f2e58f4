/** A log that Calls measures. It numbers its records from 0. */
interface Side extends AutoCloseable {
    byte[] KEY = "key-0123456789".getBytes();

    /** Writes so many records as one batch, without a sync. */
    void append(byte[] value, int count) throws Exception;

    /** Does the work that the appends have put off. */
    default void finishAppends() throws Exception { }

    /** Returns a value that the caller may keep. */
    byte[] get(long index) throws Exception;

    /** Reads the first byte of each value, and returns their number. */
    long scan() throws Exception;
}
