package io.klog;

import java.util.Objects;

/** The effective value of one topic key, from {@link KlogLog#describeConfig()}. */
public final class ConfigEntry {
    private final String value;
    private final String source;
    private final String suspended;

    ConfigEntry(String value, String source, String suspended) {
        this.value = value;
        this.source = source;
        this.suspended = suspended;
    }

    /**
     * Returns the value.
     *
     * @return the value as Kafka spells it
     */
    public String value() {
        return value;
    }

    /**
     * Returns where the value comes from.
     *
     * @return a name such as {@code DYNAMIC_TOPIC_CONFIG} or {@code DEFAULT_CONFIG}
     */
    public String source() {
        return source;
    }

    /**
     * Returns why background work does not apply this cleanup policy or retention limit.
     *
     * @return empty if it is applied; otherwise not-stated, built-in, unmanaged, no-metadata, unreadable or tiered
     */
    public String suspended() {
        return suspended;
    }

    @Override
    public boolean equals(Object other) {
        if (!(other instanceof ConfigEntry)) {
            return false;
        }
        ConfigEntry that = (ConfigEntry) other;
        return Objects.equals(value, that.value) && Objects.equals(source, that.source)
                && Objects.equals(suspended, that.suspended);
    }

    @Override
    public int hashCode() {
        return Objects.hash(value, source, suspended);
    }

    @Override
    public String toString() {
        return "ConfigEntry(value=" + value + ", source=" + source + ", suspended=" + suspended + ")";
    }
}
