package replicamq.junit;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Reads the broker's JSON responses, so that the jar adds no library to a project's class path. */
final class Json {
    private final String text;
    private int position;

    private Json(String text) {
        this.text = text;
    }

    /** An object's fields. Numbers, booleans and null are kept as their text. */
    static final class Fields {
        private final Map<String, Object> values = new HashMap<>();
        private String source;

        /** The JSON text of a nested object, or null if the field is null. */
        String json(String name) {
            return get(name) instanceof Fields ? object(name).source : null;
        }

        String text(String name) {
            return (String) get(name);
        }

        long number(String name) {
            return Long.parseLong(text(name));
        }

        Fields object(String name) {
            return (Fields) get(name);
        }

        List<Fields> objects(String name) {
            List<Fields> objects = new ArrayList<>();
            ((List<?>) get(name)).forEach(element -> objects.add((Fields) element));
            return objects;
        }

        private Object get(String name) {
            if (!values.containsKey(name)) {
                throw new IllegalStateException("the broker's response lacks " + name + "; use the jar of the broker's release");
            }
            return values.get(name);
        }
    }

    static Fields parse(String text) {
        try {
            return (Fields) new Json(text).value();
        } catch (IndexOutOfBoundsException | ClassCastException | NumberFormatException error) {
            throw new IllegalStateException("the broker's response is not a JSON object: " + text, error);
        }
    }

    static String quote(String value) {
        StringBuilder quoted = new StringBuilder("\"");
        for (char next : value.toCharArray()) {
            quoted.append(next < ' ' || next == '"' || next == '\\' ? String.format("\\u%04x", (int) next) : next);
        }
        return quoted.append('"').toString();
    }

    private Object value() {
        if (take('{')) {
            Fields fields = new Fields();
            int start = position - 1;
            while (!take('}')) {
                String name = (String) value();
                take(':');
                fields.values.put(name, value());
                take(',');
            }
            fields.source = text.substring(start, position);
            return fields;
        }
        if (take('[')) {
            List<Object> elements = new ArrayList<>();
            while (!take(']')) {
                elements.add(value());
                take(',');
            }
            return elements;
        }
        return take('"') ? string() : literal();
    }

    private String string() {
        StringBuilder value = new StringBuilder();
        for (char next = text.charAt(position++); next != '"'; next = text.charAt(position++)) {
            if (next != '\\') {
                value.append(next);
            } else if (text.charAt(position) == 'u') {
                value.append((char) Integer.parseInt(text, position + 1, position + 5, 16));
                position += 5;
            } else {
                value.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(text.charAt(position++))));
            }
        }
        return value.toString();
    }

    private String literal() {
        int start = position++;
        while (",]}".indexOf(text.charAt(position)) < 0) {
            position++;
        }
        return text.substring(start, position).strip();
    }

    private boolean take(char expected) {
        while (Character.isWhitespace(text.charAt(position))) {
            position++;
        }
        boolean isNext = text.charAt(position) == expected;
        position += isNext ? 1 : 0;
        return isNext;
    }
}
