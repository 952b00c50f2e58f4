package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.InvalidConfigurationException;
import java.nio.file.Path;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Single keys of a topic's configuration. */
class TopicConfigTest {
    @Test
    void alteredKeysAreStored(@TempDir Path dir) {
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("orders", 0)) {
            log.alterConfig(KlogConfig.topic().set("max.message.bytes", "5000").set("flush.ms", "1").set("segment.ms", "1"));
            log.alterConfig(null, "flush.ms", "segment.ms");
            assertThrows(InvalidConfigurationException.class, () -> log.alterConfig(null, "retention.m"));
        }
        try (KlogManager manager = KlogManager.open(dir); KlogLog log = manager.logOrCreate("orders", 1)) {
            Map<String, ConfigEntry> entries = log.describeConfig();
            assertEquals("5000", entries.get("max.message.bytes").value());
            assertEquals("DYNAMIC_TOPIC_CONFIG", entries.get("max.message.bytes").source());
            assertEquals("", entries.get("max.message.bytes").suspended());
            assertEquals("DEFAULT_CONFIG", entries.get("segment.ms").source());
            assertEquals("-1", entries.get("retention.ms").value());
            assertEquals("DEFAULT_CONFIG", entries.get("retention.ms").source());
        }
    }
}
