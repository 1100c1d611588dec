package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.ByteArrayOutputStream;
import java.io.Closeable;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.Socket;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;

/** A STOMP client, as small as it can be: frames out, frames in. */
final class Stomp implements Closeable {
    /** HOST:PORT. */
    private static final String ADDRESS = System.getProperty("stomp", "127.0.0.1:61613");

    record Frame(String command, Map<String, String> headers, String body) {
    }

    private final Socket socket;
    private final InputStream in;

    Stomp() throws IOException {
        int colon = ADDRESS.lastIndexOf(':');
        socket = new Socket(ADDRESS.substring(0, colon), Integer.parseInt(ADDRESS.substring(colon + 1)));
        socket.setSoTimeout((int) BrokerTest.PATIENCE_MS);
        in = socket.getInputStream();
        write("CONNECT", "", "accept-version:1.2", "host:localhost");
        assertEquals("CONNECTED", read().command());
    }

    /** Sends a frame and waits until the broker has done what it says. */
    void request(String command, String body, String... headers) throws IOException {
        String[] all = Arrays.copyOf(headers, headers.length + 1);
        all[headers.length] = "receipt:done";
        write(command, body, all);
        Frame answer = read();
        assertEquals("RECEIPT", answer.command(), answer.toString());
    }

    void write(String command, String body, String... headers) throws IOException {
        String frame = command + "\n" + String.join("\n", headers) + "\n\n" + body + "\0";
        socket.getOutputStream().write(frame.getBytes("UTF-8"));
    }

    Frame read() throws IOException {
        String command = line();
        while (command.isEmpty()) {
            command = line();
        }
        Map<String, String> headers = new HashMap<>();
        for (String line = line(); !line.isEmpty(); line = line()) {
            int colon = line.indexOf(':');
            headers.putIfAbsent(line.substring(0, colon), line.substring(colon + 1).replace("\\c", ":"));
        }
        String length = headers.get("content-length");
        byte[] body = length == null ? until(0) : in.readNBytes(Integer.parseInt(length));
        if (length != null) {
            in.read();
        }
        return new Frame(command, headers, new String(body, "UTF-8"));
    }

    private String line() throws IOException {
        return new String(until('\n'), "UTF-8");
    }

    private byte[] until(int end) throws IOException {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        for (int next = in.read(); next != end; next = in.read()) {
            if (next < 0) {
                throw new EOFException("the broker closed the connection");
            }
            bytes.write(next);
        }
        return bytes.toByteArray();
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }
}
