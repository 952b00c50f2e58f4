package io.klog.interop;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;

/** The topic overrides that klog stored in a partition directory, so that Kafka recovers the log under the same ones. */
final class StoredOverrides {
    private static final String PREFIX = "override.";

    private StoredOverrides() {
    }

    static Map<String, String> of(Path partitionDir) {
        Properties stored = new Properties();
        for (String name : List.of("klog.properties", "klog.properties.new")) {
            Path file = partitionDir.resolve(name);
            if (stored.isEmpty() && Files.isRegularFile(file)) {
                try (InputStream in = Files.newInputStream(file)) {
                    stored.load(in);
                } catch (IOException e) {
                    throw new UncheckedIOException(e);
                }
            }
        }
        Map<String, String> overrides = new HashMap<>();
        for (String key : stored.stringPropertyNames()) {
            if (key.startsWith(PREFIX)) {
                overrides.put(key.substring(PREFIX.length()), stored.getProperty(key));
            }
        }
        return overrides;
    }
}
