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
        check(request.topic(), request.configs(), "banned");
    }

    @Override
    public void validate(AlterConfigPolicy.RequestMetadata request) {
        check(request.resource().name(), request.configs(), "unalterable");
    }

    private static void check(String topic, Map<String, String> config, String refusedWord) {
        if (topic.contains(refusedWord)) {
            throw new PolicyViolationException("ask the platform team");
        }
        if (topic.contains("capped") && Long.parseLong(config.getOrDefault("max.message.bytes", "0")) > MESSAGE_BYTES_MAX) {
            throw new PolicyViolationException("max.message.bytes may be 8 MiB at most");
        }
    }
}
