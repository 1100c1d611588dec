package replicamq;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import javax.jms.JMSException;
import javax.tools.ToolProvider;
import org.apache.activemq.advisory.AdvisorySupport;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** Runs the example programs as separate processes and checks their output and exit status. */
@Execution(ExecutionMode.SAME_THREAD) // Several JVMs starting at once would slow down the tests that measure time.
class ProgramsTest extends BrokerTest {
    private static final Path PROGRAMS = Path.of(System.getProperty("programs", "programs"));
    private static final String JAVA = Path.of(System.getProperty("java.home"), "bin", "java").toString();

    /** Characters of one, two, three and four bytes in UTF-8. */
    private static final List<String> LINES =
            List.of("crate 1 is packed", "Kiste 2 wiegt fünf Kilo", "ящик 3 в пути", "第四箱已到仓库", "crate 5 arrived 📦");

    @TempDir
    static Path classes;

    private final List<Process> processes = new ArrayList<>();

    @BeforeAll
    static void compile() throws IOException {
        List<String> arguments = new ArrayList<>(List.of("-Xlint:all,-path", "-Werror", "-d", classes.toString()));
        try (Stream<Path> sources = Files.list(PROGRAMS)) {
            sources.map(Path::toString).filter(source -> source.endsWith(".java")).forEach(arguments::add);
        }
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, arguments.toArray(String[]::new)));
    }

    @AfterEach
    void stopPrograms() {
        processes.forEach(Process::destroyForcibly);
    }

    /** Starts a program with {@code input} as its standard input. */
    private Process start(String input, String... programAndArguments) throws IOException {
        String classPath = classes + ":" + System.getProperty("java.class.path");
        List<String> command = new ArrayList<>(List.of(JAVA, "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classPath));
        command.addAll(List.of(programAndArguments));
        Process program = new ProcessBuilder(command).start();
        processes.add(program);
        try (OutputStream stdin = program.getOutputStream()) {
            stdin.write(input.getBytes(UTF_8));
        }
        return program;
    }

    /** Waits for the program to succeed and returns the lines that it printed. */
    private static List<String> output(Process program) throws Exception {
        assertTrue(program.waitFor(2 * PATIENCE_MS, TimeUnit.MILLISECONDS), "the program did not exit");
        assertEquals(0, program.exitValue(), new String(program.getErrorStream().readAllBytes(), UTF_8));
        return new String(program.getInputStream().readAllBytes(), UTF_8).lines().toList();
    }

    /** Fails if the program left a message unacknowledged: that message would arrive before the marker. */
    private void assertQueueIsEmpty() throws JMSException {
        send(queue, "marker");
        assertEquals("marker", text(session().createConsumer(queue)));
    }

    private void sendAndPrint(String address, String mode) throws Exception {
        assertEquals(List.of("committed 5"), output(start(String.join("\n", LINES), "SendLines", address, name, mode)));
        assertEquals(LINES, output(start("", "PrintQueue", address, name, "5")));
        assertQueueIsEmpty();
    }

    @Test
    void a_persistent_batch_arrives_in_order() throws Exception {
        sendAndPrint(BROKER, "persistent");
    }

    @Test
    void a_non_persistent_batch_arrives_in_order_over_failover() throws Exception {
        sendAndPrint("failover:(" + BROKERS + ")", "non-persistent");
    }

    @Test
    void a_queue_keeps_a_note_for_a_transacted_consumer() throws Exception {
        output(start("gate 4 is open", "Note", BROKER, "post", "queue", name));
        assertEquals(List.of("gate 4 is open"), output(start("", "Note", BROKER, "await", "queue", name)));
        assertQueueIsEmpty();
    }

    @Test
    void a_topic_passes_a_note_to_a_waiting_subscriber() throws Exception {
        Process subscriber = start("", "Note", BROKER, "await", "topic", name);
        receive(session().createConsumer(AdvisorySupport.getConsumerAdvisoryTopic(topic)));
        output(start("四号门已开，请卸货", "Note", BROKER, "post", "topic", name));
        assertEquals(List.of("四号门已开，请卸货"), output(subscriber));
    }
}
