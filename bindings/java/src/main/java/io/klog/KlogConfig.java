package io.klog;

import java.lang.reflect.Array;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.StringJoiner;

/**
 * Configuration, under Kafka's names: broker keys for a manager ({@link #broker()}), topic keys for a log ({@link #topic()}).
 * A key or value that Kafka or klog refuses throws at once, and changes nothing.
 *
 * <p>Holds no native memory, and is copied where it is used. Not thread-safe.
 */
public final class KlogConfig {
    private final int kind;
    private final List<Entry> entries = new ArrayList<>();

    /** What was set, in order; of a text the key is null. */
    private static final class Entry {
        final String topic;
        final String key;
        final String value;

        Entry(String topic, String key, String value) {
            this.topic = topic;
            this.key = key;
            this.value = value;
        }
    }

    private KlogConfig(int kind) {
        this.kind = kind;
    }

    /**
     * Creates an empty broker configuration, for keys such as {@code log.segment.bytes}.
     *
     * @return all defaults
     */
    public static KlogConfig broker() {
        return new KlogConfig(Layout.CONFIG_BROKER);
    }

    /**
     * Creates an empty topic configuration, for keys such as {@code cleanup.policy}. Only a stated limit deletes records.
     *
     * @return all defaults
     */
    public static KlogConfig topic() {
        return new KlogConfig(Layout.CONFIG_TOPIC);
    }

    /**
     * Every key that klog knows, of brokers and of topics.
     *
     * @return their descriptions
     */
    public static List<ConfigKey> keys() {
        List<ConfigKey> keys = new ArrayList<>();
        Frame frame = Frame.take();
        try {
            for (int index = 0;; index++) {
                int number = index;
                keys.add(new ConfigKey(frame.read((buffer, capacity, needed) ->
                        Library.calls().configDescribe(number, buffer, capacity, needed, frame.error()))));
            }
        } catch (KlogException end) {
            if (end.status() == Status.END) {
                return keys;
            }
            throw end;
        } finally {
            frame.give();
        }
    }

    /**
     * Sets a key.
     *
     * @param key Kafka's name of it
     * @param value as Kafka writes it; a collection or an array is a list
     * @return this
     * @throws IllegalArgumentException if an element of a list contains a comma
     */
    public KlogConfig set(String key, Object value) {
        return with(new Entry(null, Objects.requireNonNull(key, "key"), text(key, value)));
    }

    /** Formats a value in Kafka's syntax, in which commas separate the elements of a list. */
    private static String text(String key, Object value) {
        StringJoiner list = new StringJoiner(",");
        if (Objects.requireNonNull(value, "value").getClass().isArray()) {
            for (int i = 0; i < Array.getLength(value); i++) {
                list.add(element(key, Array.get(value, i)));
            }
        } else if (value instanceof Path) {
            return PathBytes.asText((Path) value);
        } else if (value instanceof Iterable) {
            for (Object element : (Iterable<?>) value) {
                list.add(element(key, element));
            }
        } else {
            return String.valueOf(value);
        }
        return list.toString();
    }

    private static String element(String key, Object element) {
        String text = text(key, element);
        if (text.indexOf(',') >= 0) {
            throw new IllegalArgumentException("invalid element \"" + text + "\" of " + key + ": an element must not contain a comma");
        }
        return text;
    }

    /**
     * Sets many keys.
     *
     * @param values by Kafka's names
     * @return this
     */
    public KlogConfig set(Map<String, ?> values) {
        for (Map.Entry<String, ?> entry : values.entrySet()) {
            set(entry.getKey(), entry.getValue());
        }
        return this;
    }

    /**
     * Sets a key for one topic, in a broker's configuration; see {@link #topic()}.
     *
     * @param topic the topic
     * @param key Kafka's name of the topic key
     * @param value as for {@link #set(String, Object)}
     * @return this
     */
    public KlogConfig setTopic(String topic, String key, Object value) {
        return with(new Entry(Objects.requireNonNull(topic, "topic"), Objects.requireNonNull(key, "key"), text(key, value)));
    }

    /**
     * In a broker configuration, makes a topic managed: retention and compaction apply to it, as with an empty {@link #topic()}.
     *
     * @param topic the topic
     * @return this
     */
    public KlogConfig manageTopic(String topic) {
        return with(new Entry(Objects.requireNonNull(topic, "topic"), null, null));
    }

    /**
     * Parses text in the server.properties format; {@code topic.NAME.KEY} lines set topic overrides.
     *
     * <p>An unknown key is refused. In a broker configuration that applies to topic keys, and to keys that start with {@code log.},
     * {@code klog.} or {@code topic.}. Any other may be a plug-in's, and {@link KlogManager#report()} only lists it.
     *
     * @param properties the text
     * @return this
     */
    public KlogConfig load(String properties) {
        return with(new Entry(null, null, Objects.requireNonNull(properties, "properties")));
    }

    /**
     * Returns a key's value, or its default.
     *
     * @param key Kafka's name of it
     * @return the value; empty if it has none
     */
    public String get(String key) {
        Backend calls = Library.calls();
        long config = open();
        Frame frame = Frame.take();
        try {
            long name = frame.put(Objects.requireNonNull(key, "key"));
            long length = frame.length();
            return frame.read((buffer, capacity, needed) ->
                    calls.configGet(config, name, length, buffer, capacity, needed, frame.error()));
        } finally {
            frame.give();
            calls.configClose(config);
        }
    }

    private KlogConfig with(Entry entry) {
        entries.add(entry);
        try {
            Library.calls().configClose(open());
        } catch (RuntimeException refused) {
            entries.remove(entries.size() - 1);
            throw refused;
        }
        return this;
    }

    /** A native configuration with all that was set, for the caller to close. */
    long open() {
        Backend calls = Library.calls();
        Frame frame = Frame.take();
        long config = 0;
        boolean done = false;
        try {
            frame.check(calls.configCreate(kind, frame.number(), frame.error()));
            config = frame.numberValue();
            for (Entry entry : entries) {
                apply(calls, config, entry);
            }
            done = true;
            return config;
        } finally {
            frame.give();
            if (!done && config != 0) {
                calls.configClose(config);
            }
        }
    }

    private static void apply(Backend calls, long config, Entry entry) {
        Frame frame = Frame.take();
        try {
            if (entry.topic == null && entry.key == null) {
                long text = frame.put(latin(entry.value));
                frame.check(calls.configLoad(config, text, frame.length(), frame.error()));
                return;
            }
            long topic = frame.put(entry.topic);
            long topicLength = frame.length();
            long key = frame.put(entry.key);
            long keyLength = frame.length();
            long value = frame.put(entry.value);
            long valueLength = frame.length();
            frame.check(entry.topic == null
                    ? calls.configSet(config, key, keyLength, value, valueLength, frame.error())
                    : calls.configSetTopic(config, topic, topicLength, key, keyLength, value, valueLength, frame.error()));
        } finally {
            frame.give();
        }
    }

    /** As Kafka reads such files: ISO-8859-1, with escapes for other characters. */
    private static byte[] latin(String text) {
        StringBuilder escaped = new StringBuilder(text.length());
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            escaped.append(c <= 0xff ? String.valueOf(c) : String.format("\\u%04x", (int) c));
        }
        return escaped.toString().getBytes(StandardCharsets.ISO_8859_1);
    }

    /** The native configuration of a possibly absent one; 0 is none. */
    static long open(KlogConfig config) {
        return config == null ? 0 : config.open();
    }

    static void close(long config) {
        if (config != 0) {
            Library.calls().configClose(config);
        }
    }
}
