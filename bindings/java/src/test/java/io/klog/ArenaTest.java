package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Buffers whose memory the program can free. They are used in another process, because a fault would crash the JVM. */
class ArenaTest {
    private static final int JAVA = Runtime.version().feature();

    @TempDir
    Path dir;

    @Test
    @Tag("jdk21")
    void jniChecksAnArenaAndKeepsItOpen() throws IOException {
        assumeTrue(JAVA >= 21);
        // Arenas are a preview feature of Java 21.
        run("java22/Arenas.java", "-Dklog.backend=jni", "-Xcheck:jni", "--enable-preview", "--source", String.valueOf(JAVA));
    }

    @Test
    void ffmChecksAnArenaAndKeepsItOpen() throws IOException {
        assumeTrue(Klog.backend().equals("ffm"));
        run("java22/Arenas.java");
    }

    @Test
    void theDefaultBackendChecksAnArenaAndKeepsItOpen() throws IOException {
        assumeTrue(Klog.backend().equals("ffm"));
        run("java22/Arenas.java", "-Dklog.backend=auto");
    }

    @Test
    void aClosedScopeOfJava17Throws() throws IOException {
        assumeTrue(JAVA == 17);
        run("java17/Scopes.java", "-Xcheck:jni", "--add-modules", "jdk.incubator.foreign");
    }

    @Test
    void anOrdinaryDirectBufferIsNotCopied() {
        assertTrue(Library.calls().canUseInPlace(ByteBuffer.allocateDirect(8)));
    }

    private void run(String program, String... options) throws IOException {
        List<String> command = Here.javaCommand(options);
        command.add("-XX:ErrorFile=" + dir.resolve("crash.log"));
        command.addAll(List.of("-cp", Here.jar().toString(), Here.root().resolve("bindings/java/src/test/" + program).toString()));
        command.add(dir.toString());
        Here.Ended ended = Here.run(command);
        assertEquals(0, ended.status(), ended.output());
        assertTrue(ended.output().lines().anyMatch("ok"::equals), ended.output());
    }
}
