package io.klog;

import java.util.Collections;
import java.util.Map;
import java.util.Optional;

/** A metric and its value. */
public final class Metric {
    private final String name;
    private final String unit;
    private final String help;
    private final MetricType type;
    private final long value;
    private final Map<String, String> labels;

    /** As the library tells of it. */
    Metric(String name, String unit, String help, MetricType type, long value, Map<String, String> labels) {
        this.name = name;
        this.unit = unit;
        this.help = help;
        this.type = type;
        this.value = value;
        this.labels = Collections.unmodifiableMap(labels);
    }

    /**
     * Kafka's MBean name, without tags.
     *
     * @return Kafka's MBean name, without tags
     */
    public String name() {
        return name;
    }

    /**
     * Its unit; empty for a plain number.
     *
     * @return its unit
     */
    public String unit() {
        return unit;
    }

    /**
     * A one-sentence description.
     *
     * @return a one-sentence description
     */
    public String help() {
        return help;
    }

    /**
     * The metric's type.
     *
     * @return the metric's type
     */
    public MetricType type() {
        return type;
    }

    /**
     * Its value.
     *
     * @return its value
     */
    public long value() {
        return value;
    }

    /**
     * Returns the labels of the value, as in the OpenMetrics text: {@code topic}, {@code partition}, {@code group} and others.
     *
     * @return an unmodifiable map; empty for a value of the whole manager
     */
    public Map<String, String> labels() {
        return labels;
    }

    /**
     * Returns the partition that the value belongs to.
     *
     * @return empty for a value of a topic, a directory or the manager
     */
    public Optional<TopicPartition> topicPartition() {
        return Optional.ofNullable(labels.get("partition"))
                .map(partition -> new TopicPartition(labels.get("topic"), Integer.parseInt(partition)));
    }

    @Override
    public String toString() {
        return "Metric(name=" + name + ", unit=" + unit + ", help=" + help + ", type=" + type + ", value=" + value
                + (labels.isEmpty() ? "" : ", labels=" + labels) + ")";
    }
}
