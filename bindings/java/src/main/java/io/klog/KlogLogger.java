package io.klog;

import java.util.logging.Level;

/** Receives the warnings of a store or a manager, in place of java.util.logging. It must be thread-safe. */
@FunctionalInterface
public interface KlogLogger {
    /**
     * Logs one message. An exception goes to the thread's handler of uncaught exceptions, and logging continues.
     *
     * @param level {@link Level#SEVERE} or {@link Level#WARNING}; {@link Level#FINE} for each repeated failure of a handler
     * @param message the text
     * @param thrown its cause, or null
     */
    void log(Level level, String message, Throwable thrown);
}
