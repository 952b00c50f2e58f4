package io.klog;

import java.io.ByteArrayOutputStream;
import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.FileSystems;
import java.nio.file.Path;

/**
 * Returns the bytes by which the operating system knows a path. Path.toString decodes them in the locale's character set, and
 * replaces those that are invalid in it. Only Path.toUri keeps them all.
 */
final class PathBytes {
    private PathBytes() {
    }

    /** A relative path stays relative. Throws IllegalArgumentException for a path of another file system, such as a zip file's. */
    static byte[] of(Path path) {
        if (path.getFileSystem() != FileSystems.getDefault() && !"file".equals(path.toUri().getScheme())) {
            throw new IllegalArgumentException("the path " + path.toUri() + " is not in the operating system's file system");
        }
        String text = path.toString();
        if (text.chars().allMatch(c -> c < 0x80 && c != '?')) {
            return text.getBytes(StandardCharsets.US_ASCII);
        }
        return unescape(escapedNames(path));
    }

    /** For a value of a configuration, which is UTF-8. Throws IllegalArgumentException if the bytes are not. */
    static String asText(Path path) {
        try {
            return StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(of(path))).toString();
        } catch (CharacterCodingException invalid) {
            throw new IllegalArgumentException("the path " + path.toUri() + " is not valid UTF-8, which a configuration needs", invalid);
        }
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
