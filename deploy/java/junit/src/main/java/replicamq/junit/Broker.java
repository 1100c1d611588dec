package replicamq.junit;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A broker process with the memory store on a free port. It ends with {@link #close}, or with this JVM. */
public final class Broker implements AutoCloseable {
    private static final Pattern LISTENING = Pattern.compile("listening for OpenWire.*?(tcp://[\\d.]+:\\d+)");
    private static final int START_SECONDS_MAX = 60;
    // The shell stops the broker when its input ends, which also happens if the JVM is killed.
    private static final String SUPERVISOR =
        "exec 3<&0; \"$@\" & broker=$!; { read -r _ <&3; kill -9 $broker; } >/dev/null 2>&1 & "
            + "wait $broker 2>/dev/null; kill $! 2>/dev/null; wait";

    private final Process process;
    private final CompletableFuture<String> url = new CompletableFuture<>();

    /** Runs the binary that REPLICAMQ_BIN names, or else replicamq from the PATH, with further flags of serve. */
    public Broker(String... flags) {
        String binary = System.getenv().getOrDefault("REPLICAMQ_BIN", "replicamq");
        List<String> command = new ArrayList<>(List.of("/bin/sh", "-c", SUPERVISOR, "sh", binary, "serve"));
        command.addAll(List.of(flags));
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true);
        var variables = builder.environment();
        variables.keySet().removeIf(name -> name.startsWith("REPLICAMQ_"));
        variables.put("REPLICAMQ_STORE", "memory");
        variables.put("REPLICAMQ_OPENWIRE", "tcp://127.0.0.1:0");
        variables.put("REPLICAMQ_LOG", "info");
        for (String port : List.of("STOMP", "AMQP", "MQTT", "ADMIN")) {
            variables.put("REPLICAMQ_" + port, "none");
        }
        try {
            process = builder.start();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        Thread reader = new Thread(this::readLog, "replicamq-log");
        reader.setDaemon(true);
        reader.start();
        try {
            url.orTimeout(START_SECONDS_MAX, TimeUnit.SECONDS).join();
        } catch (CompletionException error) {
            close();
            throw new IllegalStateException("cannot start " + binary + " (see REPLICAMQ_BIN): " + error.getCause());
        }
    }

    /** Such as tcp://127.0.0.1:40000. The port also serves STOMP, AMQP and MQTT. */
    public String url() {
        return url.join();
    }

    private void readLog() {
        StringBuilder startup = new StringBuilder();
        try (var log = new BufferedReader(new InputStreamReader(process.getInputStream(), StandardCharsets.UTF_8))) {
            for (String line = log.readLine(); line != null; line = log.readLine()) {
                Matcher listening = LISTENING.matcher(line);
                if (listening.find()) {
                    url.complete(listening.group(1));
                } else if (!url.isDone()) {
                    startup.append('\n').append(line);
                } else if (!line.contains(" INFO ")) {
                    System.err.println(line);
                }
            }
            url.completeExceptionally(new IOException(startup.toString()));
        } catch (IOException error) {
            url.completeExceptionally(error);
        }
    }

    @Override
    public void close() {
        try {
            process.getOutputStream().close();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        process.onExit().join();
    }
}
