package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.klog.errors.KafkaStorageException;
import io.klog.errors.UnknownTopicOrPartitionException;
import java.io.IOException;
import java.io.Reader;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.Properties;
import java.util.UUID;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The choice of a directory for a new log, also beside one that has failed. */
class DirectoriesTest {
    private static final String CLUSTER = "z9na3q9PQmqPVP0mquDCww";
    private static final TopicPartition ORDERS = new TopicPartition("orders", 0);

    @TempDir
    Path dir;

    private static KlogManager open(Path... dirs) {
        return KlogManager.open(new KlogManagerOptions(dirs).createDirs(true).logWarnings(false));
    }

    /** Creates a partition, and returns the log directory that holds it. */
    private static Path create(KlogManager manager, int partition, KlogLogOptions options) {
        try (KlogLog log = manager.log(new TopicPartition("orders", partition), options)) {
            assertEquals(0, log.append(null, new byte[1]));
            return log.segments().get(0).path().getParent().getParent();
        }
    }

    private static UUID storedId(Path logs) throws IOException {
        Properties meta = new Properties();
        try (Reader reader = Files.newBufferedReader(logs.resolve("meta.properties"))) {
            meta.load(reader);
        }
        ByteBuffer id = ByteBuffer.wrap(Base64.getUrlDecoder().decode(meta.getProperty("directory.id")));
        return new UUID(id.getLong(), id.getLong());
    }

    @Test
    void aDirectoryHasTheIdOfItsMetaProperties() throws IOException {
        Path second = dir.resolve("second");
        try (KlogManager manager = open(dir.resolve("first"), second)) {
            LogDir before = manager.dirs().get(1);
            assertEquals(Optional.empty(), before.id());
            manager.createMeta(1, CLUSTER, 1);
            assertEquals(List.of(Optional.empty(), Optional.of(storedId(second))), manager.dirs().stream().map(LogDir::id).toList());
            assertNotEquals(before, manager.dirs().get(1));
        }
    }

    @Test
    void aLogIsCreatedInTheDirectoryWithAnId() {
        Path first = dir.resolve("first");
        Path second = dir.resolve("second");
        try (KlogManager manager = open(first, second)) {
            manager.createMeta(0, CLUSTER, 1);
            manager.createMeta(1, CLUSTER, 1);
            UUID id = manager.dirs().get(1).id().orElseThrow();
            for (int partition = 0; partition < 3; partition++) {
                assertEquals(second, create(manager, partition, new KlogLogOptions().create(true).directoryId(id)));
            }
            // An unknown id is ignored, so the directory with the fewest logs is chosen.
            assertEquals(first, create(manager, 3, new KlogLogOptions().create(true).directoryId(new UUID(1, 2))));

            // The later of the two options is used.
            assertEquals(second, create(manager, 4, new KlogLogOptions().create(true).dir(first).directoryId(id)));
            assertEquals(first, create(manager, 5, new KlogLogOptions().create(true).directoryId(id).dir(first)));
        }
    }

    /** Runs a manager of the directories "good" and "dead". The second is a file, so it is offline. */
    private void besideOfflineDirectory(Consumer<KlogManager> work) throws IOException {
        try (KlogManager manager = open(dir.resolve("good"), Files.writeString(dir.resolve("dead"), ""))) {
            assertEquals(List.of(Status.OK, Status.LOG_DIR_NOT_FOUND), manager.dirs().stream().map(LogDir::state).toList());
            work.accept(manager);
        }
    }

    @Test
    void onlyANewLogIsCreatedBesideAnOfflineDirectory() throws IOException {
        Path good = dir.resolve("good");
        besideOfflineDirectory(manager -> {
            assertThrows(KafkaStorageException.class, () -> manager.log(ORDERS, new KlogLogOptions().create(true).dir(good)));
            assertThrows(KafkaStorageException.class,
                    () -> manager.log(ORDERS, new KlogLogOptions().create(true).isNew(true).isNew(false)));
            assertEquals(List.of(), manager.logs());
            assertEquals(good, create(manager, 0, new KlogLogOptions().create(true).isNew(true).dir(good)));
            assertEquals(good, create(manager, 1, new KlogLogOptions().isNew(true)));
        });
    }

    @Test
    void isNewCreatesALogOnlyIfItDoesNotExist() {
        try (KlogManager manager = open(dir)) {
            assertThrows(UnknownTopicOrPartitionException.class, () -> manager.log(ORDERS, new KlogLogOptions().isNew(false)));
            assertEquals(dir, create(manager, 0, new KlogLogOptions().isNew(true)));
            assertEquals(1, manager.log(ORDERS, new KlogLogOptions().isNew(true)).endOffset());
        }
    }

    @Test
    void theFirstOffsetIsCommittedBesideAnOfflineDirectory() throws IOException {
        besideOfflineDirectory(manager -> {
            KlogLog log = manager.log(ORDERS, new KlogLogOptions().isNew(true));
            log.append(null, new byte[1]);
            log.group("mail").commit(1, Durability.FSYNC);
            assertEquals(OptionalLong.of(1), log.group("mail").committed());
        });
        besideOfflineDirectory(manager -> assertEquals(OptionalLong.of(1), manager.log(ORDERS).group("mail").committed()));
    }

    /** Creates three logs while the emptier of two directories is not writable, and prints the directory of each. */
    static final class CreatesPastUnwritable {
        public static void main(String[] args) {
            Path first = Path.of(args[0], "first");
            try (KlogManager manager = open(first, Path.of(args[0], "second"))) {
                assertTrue(first.toFile().setWritable(false, false));
                try {
                    assertFalse(Files.isWritable(first), "this process ignores permissions");
                    for (int partition = 0; partition < 3; partition++) {
                        System.out.println(create(manager, partition, new KlogLogOptions().create(true)).getFileName());
                    }
                } finally {
                    first.toFile().setWritable(true);
                }
            }
        }
    }

    @Test
    void creationFallsBackPastADirectoryThatRejectsIt() throws IOException {
        List<String> command = new ArrayList<>();
        if (Files.getAttribute(dir, "unix:uid").equals(0)) {
            // Permissions apply to root once it lacks this capability. Another user might not be able to read the class path.
            command.addAll(List.of("setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"));
        }
        command.addAll(Here.mainCommand(List.of(), CreatesPastUnwritable.class, dir.toString()));
        assertEquals(new Here.Ended(0, "second\n".repeat(3)), Here.run(command));
    }
}
