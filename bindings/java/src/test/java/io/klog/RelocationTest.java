package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collections;
import java.util.zip.ZipEntry;
import java.util.zip.ZipFile;
import java.util.zip.ZipOutputStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The jar works after a shading plug-in has moved its classes to another package. */
class RelocationTest {
    @TempDir
    Path dir;

    /** Opens a store with the classes of each package that is named. */
    static final class OpensEach {
        public static void main(String[] args) throws Exception {
            for (int i = 1; i < args.length; i++) {
                Object store = Class.forName(args[i] + ".Store").getMethod("open", Path.class).invoke(null, Path.of(args[0], args[i]));
                ((AutoCloseable) store).close();
                System.out.println(Class.forName(args[i] + ".Klog").getMethod("backend").invoke(null));
            }
        }
    }

    /** The new name is as long as the old one, so that the class files stay valid. */
    private Path relocatedTo(String name) throws IOException {
        Path relocated = dir.resolve(name + ".jar");
        String folder = name.replace('.', '/');
        try (ZipFile jar = new ZipFile(Here.jar().toFile()); ZipOutputStream out = new ZipOutputStream(Files.newOutputStream(relocated))) {
            out.setLevel(0);
            for (ZipEntry entry : Collections.list(jar.entries())) {
                byte[] bytes = jar.getInputStream(entry).readAllBytes();
                if (entry.getName().endsWith(".class")) {
                    bytes = new String(bytes, StandardCharsets.ISO_8859_1).replace("io/klog", folder).replace("io.klog", name)
                            .getBytes(StandardCharsets.ISO_8859_1);
                }
                out.putNextEntry(new ZipEntry(entry.getName().replace("io/klog", folder)));
                out.write(bytes);
            }
        }
        return relocated;
    }

    @Test
    void relocatedCopiesWorkBesideTheOriginal() throws IOException {
        String classPath = String.join(File.pathSeparator, relocatedTo("a.b.log").toString(), relocatedTo("shading").toString(),
                Here.jar().toString(), System.getProperty("klog.test.classes"));
        Here.Ended ended = Here.java("-cp", classPath, OpensEach.class.getName(), dir.toString(), "a.b.log", "io.klog", "shading");
        assertEquals((System.getProperty("klog.backend") + "\n").repeat(3), ended.output());
    }
}
