package replicamq;

import java.io.Closeable;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicLong;

/** Stands between clients and the broker, to cut them off, to keep back what a client says, and to see whether the broker speaks. */
final class Relay implements Closeable {
    private final ServerSocket door = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
    private final List<Socket> sockets = new CopyOnWriteArrayList<>();
    private final AtomicLong fromBroker = new AtomicLong();
    private volatile boolean silent;

    Relay() throws IOException {
        run("relay", this::accept);
    }

    /** Where clients connect instead. */
    String address() {
        return "tcp://127.0.0.1:" + door.getLocalPort();
    }

    /** Ends all connections that there are, without a word. The next ones are let through. */
    void cut() throws IOException {
        for (Socket socket : sockets) {
            // A client may reconnect during the loop, and its new sockets must stay listed.
            sockets.remove(socket);
            socket.close();
        }
    }

    /** From now on nothing that clients say comes to the broker; their connections stay. */
    void silence() {
        silent = true;
    }

    /** Bytes that the broker has sent. */
    long fromBroker() {
        return fromBroker.get();
    }

    private void accept() throws IOException {
        URI broker = URI.create(BrokerTest.BROKER);
        while (true) {
            Socket client = door.accept();
            Socket server = new Socket(broker.getHost(), broker.getPort());
            sockets.addAll(List.of(client, server));
            run("relay to broker", () -> copy(client, server, false));
            run("relay to client", () -> copy(server, client, true));
        }
    }

    private void copy(Socket from, Socket to, boolean broker) throws IOException {
        try (from; to) {
            InputStream in = from.getInputStream();
            OutputStream out = to.getOutputStream();
            byte[] bytes = new byte[65_536];
            for (int length = in.read(bytes); length >= 0; length = in.read(bytes)) {
                if (broker) {
                    fromBroker.addAndGet(length);
                } else if (silent) {
                    continue;
                }
                out.write(bytes, 0, length);
            }
        }
    }

    private interface Work {
        void run() throws IOException;
    }

    /** What fails was cut, by this relay or by one of its ends. */
    private static void run(String name, Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (IOException closed) {
                return;
            }
        }, name);
        thread.setDaemon(true);
        thread.start();
    }

    @Override
    public void close() throws IOException {
        door.close();
        cut();
    }
}
