package io.klog;

import java.util.HashMap;
import java.util.Map;
import java.util.Objects;

/** A configuration key that klog knows, under Kafka's name. */
public final class ConfigKey {
    private final Map<String, String> fields = new HashMap<>();

    /** Of lines, each a field's name, a colon and its value. */
    ConfigKey(String lines) {
        for (String line : lines.split("\n")) {
            int colon = line.indexOf(": ");
            if (colon > 0) {
                fields.put(line.substring(0, colon), line.substring(colon + 2));
            }
        }
    }

    private String field(String name) {
        String value = fields.get(name);
        return value == null ? "" : value;
    }

    /**
     * Its name.
     *
     * @return as in Kafka
     */
    public String name() {
        return field("key");
    }

    /**
     * Whether this is a topic key rather than a broker key. Some names exist as both.
     *
     * @return false for {@link KlogConfig#broker()}
     */
    public boolean isOfTopic() {
        return field("scope").equals("topic");
    }

    /**
     * The type of its values.
     *
     * @return as Kafka names it, such as INT, LONG, BOOLEAN
     */
    public String type() {
        return field("type");
    }

    /**
     * The default value.
     *
     * @return as Kafka writes it; null if there is none
     */
    public String defaultValue() {
        return field("default").equals("null") ? null : field("default");
    }

    /**
     * The valid values.
     *
     * @return empty if every value of the type is valid
     */
    public String range() {
        return field("range");
    }

    /**
     * The key's description.
     *
     * @return a sentence
     */
    public String text() {
        return field("doc");
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof ConfigKey)) {
            return false;
        }
        ConfigKey that = (ConfigKey) other;
        return Objects.equals(fields, that.fields);
    }

    @Override
    public int hashCode() {
        return Objects.hash(fields);
    }

    @Override
    public String toString() {
        return name() + "=" + field("default");
    }
}
