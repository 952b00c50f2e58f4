package io.klog.interop;

import java.io.File;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.errors.KafkaStorageException;
import org.apache.kafka.storage.internals.log.LogManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Creates logs with Kafka's log manager over several directories, and reports where each was put. */
final class Placement {
    private Placement() { }

    static String run(Arguments arguments) throws Exception {
        List<File> dirs = new ArrayList<>();
        for (String path : arguments.text("DIRS").split(",")) {
            dirs.add(new File(path));
        }
        LogManager manager = ManagerRun.manager(dirs, 1);
        try {
            StringBuilder out = new StringBuilder("ids");
            for (File dir : dirs) {
                out.append(' ').append(manager.directoryId(dir.getAbsolutePath()).map(Uuid::toString).orElse("-"));
            }
            out.append('\n');
            for (String request : arguments.rest()) {
                out.append(request).append(' ').append(create(manager, request)).append('\n');
            }
            return out.toString();
        } finally {
            Set<UnifiedLog> logs = manager.allLogs();
            manager.shutdown();
            logs.forEach(Logs::drop);
            LogCapture.take();
        }
    }

    /** Returns the name of the log directory, or "refused". */
    private static String create(LogManager manager, String request) throws IOException {
        String[] fields = request.split(":");
        TopicPartition partition = new TopicPartition("t", Integer.parseInt(fields[0]));
        boolean isNew = Arguments.flag("NEW", fields[1]);
        Optional<Uuid> directory = fields[2].equals("-") ? Optional.empty() : Optional.of(Uuid.fromString(fields[2]));
        try {
            return manager.getOrCreateLog(partition, isNew, false, Optional.empty(), directory).dir().getParentFile().getName();
        } catch (KafkaStorageException refused) {
            return "refused";
        }
    }
}
