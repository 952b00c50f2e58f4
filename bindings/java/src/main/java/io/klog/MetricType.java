package io.klog;

/** The type of a metric. */
public enum MetricType {
    /** It rises and falls. */
    GAUGE,
    /** It only rises: Kafka's meter. */
    COUNTER,
    /** The number of samples of a timer. */
    TIMER_COUNT,
    /** The total duration of a timer's samples. */
    TIMER_SUM
}
