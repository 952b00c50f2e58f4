package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The parts of the loader that only macOS uses. */
class PlatformTest {
    @Test
    void theUserIsKnownWithoutProc(@TempDir Path dir) throws IOException {
        assertEquals(Files.getAttribute(dir, "unix:uid"), NativeCache.ownUid(dir.resolve("missing")));
    }

    @Test
    void macOsHasItsOwnFolders() {
        assertEquals("macos-aarch64", NativeLoader.platform("Mac OS X", "aarch64"));
        assertEquals("macos-x86_64", NativeLoader.platform("Mac OS X", "amd64"));
    }
}
