package io.klog;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.DirectoryStream;
import java.nio.file.FileSystems;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.Arrays;

/**
 * Returns the bytes by which the operating system knows a path. Path.toString decodes them in the locale's character set, and
 * replaces those that are invalid in it. Only Path.toUri keeps them all.
 */
final class PathBytes {
    private PathBytes() {
    }

    /**
     * A relative path stays relative. Throws IllegalArgumentException for a path of another file system, such as a zip file's, and
     * for one whose data an earlier release has stored under another name.
     */
    static byte[] of(Path path) {
        if (path.getFileSystem() != FileSystems.getDefault() && !"file".equals(path.toUri().getScheme())) {
            throw new IllegalArgumentException("the path " + path.toUri() + " is not in the operating system's file system");
        }
        String text = path.toString();
        if (text.chars().allMatch(c -> c < 0x80 && c != '?')) {
            return text.getBytes(StandardCharsets.US_ASCII);
        }
        byte[] bytes = unescape(escapedNames(path));
        byte[] former = text.getBytes(StandardCharsets.UTF_8);
        if (!Arrays.equals(bytes, former)) {
            checkUnused(former, path);
        }
        return bytes;
    }

    /**
     * Up to 0.5.0, klog used the UTF-8 of Path.toString. A program must not silently lose sight of the data there, even if the right
     * directory exists too. Several paths can share one former name, so klog does not continue to use it.
     */
    private static void checkUnused(byte[] formerName, Path path) {
        StringBuilder uri = new StringBuilder(path.isAbsolute() ? "file://" : Paths.get("").toUri().toASCIIString());
        for (byte each : formerName) {
            uri.append(each == '/' ? "/" : String.format("%%%02X", each));
        }
        // Only a URI can name these bytes in every locale.
        Path former = Paths.get(URI.create(uri.toString()));
        if (!Files.isDirectory(former)) {
            return;
        }
        try (DirectoryStream<Path> entries = Files.newDirectoryStream(former)) {
            if (!entries.iterator().hasNext() || Files.exists(path) && Files.isSameFile(former, path)) {
                return;
            }
        } catch (IOException unreadable) {
            // It may hold data.
        }
        throw new IllegalArgumentException("the data of " + path.toUri() + " is in " + former.toUri() + ", where klog 0.5.0 or earlier"
                + " stored it in this locale; stop the programs that use it, and move it from the second directory to the first"
                + " (%XX is one byte of a name)");
    }

    /** For a value of a configuration, which is UTF-8. Throws IllegalArgumentException if the bytes are not. */
    static String asText(Path path) {
        try {
            return StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(of(path))).toString();
        } catch (CharacterCodingException invalid) {
            throw new IllegalArgumentException("the path " + path.toUri() + " is not valid UTF-8, which a configuration needs", invalid);
        }
    }

    /** The inverse of {@link #of} for an absolute path. Only a URI can name any bytes in every locale. */
    static Path toPath(byte[] absolute) {
        StringBuilder uri = new StringBuilder("file://");
        for (byte each : absolute) {
            if (each == '/') {
                uri.append('/');
            } else {
                uri.append('%').append(Character.forDigit(each >> 4 & 0xf, 16)).append(Character.forDigit(each & 0xf, 16));
            }
        }
        return Paths.get(URI.create(uri.toString()));
    }

    /** The URI is absolute, and ends with a slash if the path is a directory. */
    private static String escapedNames(Path path) {
        String absolute = URI.create(path.toUri().toASCIIString()).getRawPath();
        int end = absolute.length() - (absolute.endsWith("/") ? 1 : 0);
        int slash = end;
        for (int i = 0; i < path.getNameCount(); i++) {
            slash = absolute.lastIndexOf('/', slash - 1);
        }
        return absolute.substring(path.isAbsolute() ? 0 : slash + 1, end);
    }

    private static byte[] unescape(String escaped) {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        for (int i = 0; i < escaped.length(); i++) {
            if (escaped.charAt(i) == '%') {
                bytes.write(Integer.parseInt(escaped.substring(i + 1, i + 3), 16));
                i += 2;
            } else {
                bytes.write(escaped.charAt(i));
            }
        }
        return bytes.toByteArray();
    }
}
