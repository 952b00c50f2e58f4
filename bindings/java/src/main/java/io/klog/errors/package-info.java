/** The subclasses of {@link io.klog.KlogException}, with Kafka's names where Kafka has them. */
package io.klog.errors;
