package io.klog;

import java.util.Map;
import java.util.StringJoiner;
import java.util.function.Function;

/** Writes a JSON object of a status. The library's values for "none", -1 and the empty text, become null. */
final class JsonObject {
    private final StringJoiner members = new StringJoiner(",", "{", "}");

    JsonObject number(String name, long value) {
        return add(name, value == -1 ? "null" : Long.toString(value));
    }

    JsonObject ratio(String name, double value) {
        return add(name, value < 0 ? "null" : Double.toString(value));
    }

    JsonObject text(String name, String value) {
        return add(name, value.isEmpty() ? "null" : quote(value));
    }

    <T> JsonObject objects(String name, Map<String, T> values, Function<T, JsonObject> write) {
        JsonObject all = new JsonObject();
        values.forEach((key, value) -> all.add(key, write.apply(value).toString()));
        return add(name, all.toString());
    }

    private JsonObject add(String name, String json) {
        members.add(quote(name) + ":" + json);
        return this;
    }

    private static String quote(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            if (c < ' ') {
                quoted.append(String.format("\\u%04x", (int) c));
            } else {
                quoted.append(c == '"' || c == '\\' ? "\\" : "").append(c);
            }
        }
        return quoted.append('"').toString();
    }

    @Override
    public String toString() {
        return members.toString();
    }
}
