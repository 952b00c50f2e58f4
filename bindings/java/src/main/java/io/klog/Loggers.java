package io.klog;

import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;

/**
 * Chooses where warnings go. The default is java.util.logging, which removes its handlers in a shutdown hook while the program's
 * own hooks are still stopping their workers. From then on, what it would have published goes to standard error.
 */
final class Loggers {
    /** Held strongly, so that a level or a handler that the program sets is not collected with the logger. */
    private static final Logger LOGGER = Logger.getLogger("io.klog");
    /** The lowest level that was published before the shutdown, which also resets the levels. */
    private static volatile Level published = Level.INFO;

    private Loggers() {
    }

    /** Returns a logger that never throws. The program's logger may be null for the default. */
    static KlogLogger of(KlogLogger chosen) {
        if (chosen == null) {
            isShutDown();
        }
        KlogLogger logger = chosen == null ? Loggers::logByDefault : chosen;
        return (level, message, thrown) -> {
            try {
                logger.log(level, message, thrown);
            } catch (RuntimeException | Error failure) {
                Thread thread = Thread.currentThread();
                thread.getUncaughtExceptionHandler().uncaughtException(thread, failure);
            }
        };
    }

    /** Escapes the control characters in a message, so that a job's text can neither steer a terminal nor add a line to a log. */
    static String withoutControls(String text) {
        StringBuilder plain = new StringBuilder();
        for (char c : text.toCharArray()) {
            if (Character.isISOControl(c)) {
                plain.append(String.format("\\u%04x", (int) c));
            } else {
                plain.append(c);
            }
        }
        return plain.toString();
    }

    private static void logByDefault(Level level, String text, Throwable thrown) {
        String message = withoutControls(text);
        LOGGER.logp(level, null, null, message, thrown);
        // Checked afterwards, so that a race with the shutdown can repeat a message but not lose it.
        if (isShutDown() && level.intValue() >= published.intValue()) {
            LogRecord record = new LogRecord(level, message);
            record.setLoggerName(LOGGER.getName());
            record.setSourceClassName(null);
            record.setThrown(thrown);
            System.err.print(new SimpleFormatter().format(record));
        }
    }

    /** Whether the shutdown has removed the handlers. Before the shutdown, it notes the level that is published. */
    private static boolean isShutDown() {
        Level level = publishedLevel();
        try {
            Runtime.getRuntime().removeShutdownHook(new Thread("klog-probe"));
        } catch (IllegalStateException shuttingDown) {
            return level == Level.OFF;
        } catch (SecurityException unknown) {
            return false;
        }
        published = level;
        return false;
    }

    /** The logger's effective level, or OFF if no handler gets its records. */
    private static Level publishedLevel() {
        Level level = null;
        boolean hasHandler = false;
        boolean isReached = true;
        for (Logger each = LOGGER; each != null; each = each.getParent()) {
            level = level == null ? each.getLevel() : level;
            hasHandler |= isReached && each.getHandlers().length > 0;
            isReached &= each.getUseParentHandlers();
        }
        return hasHandler && level != null ? level : Level.OFF;
    }
}
