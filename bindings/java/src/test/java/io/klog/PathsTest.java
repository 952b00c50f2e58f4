package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.net.URI;
import java.nio.file.FileSystem;
import java.nio.file.FileSystems;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** A Path names the same file in the library as in Java. */
class PathsTest {
    @TempDir
    Path dir;

    private static List<Path> list(Path dir) throws IOException {
        try (Stream<Path> entries = Files.list(dir)) {
            return entries.sorted().toList();
        }
    }

    /** Passes the only entry of the working directory to each call that takes a path. */
    static final class UsesEntry {
        public static void main(String[] args) throws Exception {
            Path relative = list(Path.of("")).get(0);
            Path absolute = relative.toAbsolutePath();
            try (Store store = Store.open(relative.resolve("store"))) {
                store.backup(absolute.resolve("store-copy"));
            }
            Path logs = absolute.resolve("logs");
            try (KlogManager manager = KlogManager.open(logs)) {
                manager.log(new TopicPartition("t", 0), new KlogLogOptions().create(true).dir(logs)).close();
            }
            try (KlogJob backup = KlogJob.backup(logs, relative.resolve("./logs-copy")); KlogJob verify = KlogJob.verify(logs)) {
                backup.await(null);
                verify.await(null);
            }
            System.out.println(list(Path.of("")).size() + " " + list(relative).stream().map(Path::getFileName).toList());
        }
    }

    /** Other systems refuse names that are not UTF-8. */
    @EnabledOnOs(OS.LINUX)
    @ParameterizedTest
    @CsvSource({"C, caf\\303\\251 %%41", "C.UTF-8, caf\\351", "C.UTF-8, caf\\303\\251?"})
    void aNameKeepsItsBytes(String locale, String name) throws IOException {
        String script = "cd \"$1\" && mkdir \"$(printf \"$2\")\" && export LC_ALL=$3 && shift 3 && \"$@\"; rm -r caf*";
        List<String> command = new ArrayList<>(List.of("sh", "-c", script, "sh", dir.toString(), name, locale));
        command.addAll(Here.mainCommand(List.of(), UsesEntry.class));
        assertEquals("1 [logs, logs-copy, store, store-copy]\n", Here.run(command).output());
    }

    /** Opens a store and a manager in the directory "caf..." that the URI in the argument names, by an absolute and a relative path. */
    static final class OpensBoth {
        public static void main(String[] args) throws Exception {
            Path absolute = Path.of(URI.create(args[0]));
            for (Path parent : List.of(absolute, absolute.getFileName())) {
                List<Callable<AutoCloseable>> opens = List.of(() -> Store.open(parent.resolve("store")),
                        () -> KlogManager.open(parent.resolve("logs")));
                for (Callable<AutoCloseable> open : opens) {
                    try {
                        open.call().close();
                        System.out.println("opened");
                    } catch (IllegalArgumentException refused) {
                        System.out.println(refused.getMessage().replaceAll(".* is in \\S*/(caf\\S*/),.*", "$1"));
                    }
                }
            }
        }
    }

    private String openBoth(String locale, Path parent) throws IOException {
        String script = "cd \"$1\" && export LC_ALL=$2 && shift 2 && exec \"$@\"";
        List<String> command = new ArrayList<>(List.of("sh", "-c", script, "sh", dir.toString(), locale));
        command.addAll(Here.mainCommand(List.of(), OpensBoth.class, parent.toUri().toString()));
        return Here.run(command).output();
    }

    @EnabledOnOs(OS.LINUX)
    @ParameterizedTest
    @CsvSource({"C, caf%C3%A9, caf%EF%BF%BD%EF%BF%BD", "C.UTF-8, caf%E9, caf%EF%BF%BD"})
    void dataUnderTheNameOfAnEarlierReleaseIsNotIgnored(String locale, String name, String formerName) throws IOException {
        Path right = Path.of(URI.create(dir.toUri() + name));
        Path former = Path.of(URI.create(dir.toUri() + formerName));
        for (String child : List.of("store", "logs")) {
            Files.createFile(Files.createDirectories(former.resolve(child)).resolve(".lock"));
        }
        // Many programs create their directory before they open it.
        Files.createDirectories(right.resolve("store"));
        assertEquals((formerName + "/store/\n" + formerName + "/logs/\n").repeat(2), openBoth(locale, right));
        assertEquals(List.of(right.resolve("store")), list(right));
        assertEquals(List.of(), list(right.resolve("store")));

        Files.move(former.resolve("store"), right.resolve("store"), StandardCopyOption.REPLACE_EXISTING);
        Files.createSymbolicLink(right.resolve("logs"), former.resolve("logs"));
        assertEquals("opened\n".repeat(4), openBoth(locale, right));
    }

    @Test
    void aPathOfAnotherFileSystemIsRefused() throws IOException {
        try (FileSystem zip = FileSystems.newFileSystem(dir.resolve("a.zip"), Map.of("create", "true"))) {
            Path inZip = zip.getPath(dir.resolve("data").toString());
            assertThrows(IllegalArgumentException.class, () -> Store.open(inZip));
            assertThrows(IllegalArgumentException.class, () -> KlogManager.open(inZip));
            assertThrows(IllegalArgumentException.class, () -> KlogConfig.broker().set("log.dirs", inZip));
        }
        assertEquals(List.of(dir.resolve("a.zip")), list(dir));
    }
}
