package io.klog.interop;

import java.util.Map;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.server.policy.AlterConfigPolicy;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/** The bounds of a managed cluster, for the topics whose names ask for them. */
public final class ManagedPolicy implements CreateTopicPolicy, AlterConfigPolicy {
    private static final long MESSAGE_BYTES_MAX = 8 << 20;

    @Override
    public void configure(Map<String, ?> settings) {
        // It has no settings.
    }

    @Override
    public void close() {
        // It has no resources.
    }

    @Override
    public void validate(CreateTopicPolicy.RequestMetadata request) {
        check(request.topic(), request.configs());
    }

    @Override
    public void validate(AlterConfigPolicy.RequestMetadata request) {
        check(request.resource().name(), request.configs());
    }

    private static void check(String topic, Map<String, String> config) {
        long messageBytes = Long.parseLong(config.getOrDefault("max.message.bytes", "0"));
        if (topic.contains("banned") || topic.contains("-timers-unalterable") && messageBytes > 1 << 20) {
            throw new PolicyViolationException("ask the platform team");
        }
        if (topic.contains("capped") && messageBytes > MESSAGE_BYTES_MAX) {
            throw new PolicyViolationException("max.message.bytes may be 8 MiB at most");
        }
    }
}
