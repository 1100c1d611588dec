package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import javax.jms.MapMessage;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.ObjectMessage;
import javax.jms.Session;
import javax.jms.StreamMessage;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** {@code replicamq receive} and {@code browse} with the messages of a JMS client. */
@Tag("replicamq")
class ReceiveCommandTest extends BrokerTest {
    private static final String BINARY = System.getProperty("operator", "").split(" ")[0];

    private record Result(int code, String out, String err) {
    }

    private ProcessBuilder command(String verb, String... flags) {
        List<String> command = new ArrayList<>(List.of(BINARY, verb, "/queue/" + name, "--timeout", "15s"));
        command.addAll(List.of("--broker", "tcp://" + System.getProperty("stomp")));
        command.addAll(List.of(flags));
        return new ProcessBuilder(command);
    }

    private static Result run(ProcessBuilder command) throws Exception {
        Process process = command.start();
        String out = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        String err = new String(process.getErrorStream().readAllBytes(), StandardCharsets.UTF_8);
        return new Result(process.waitFor(), out, err);
    }

    @Test
    void maps_streams_and_strings_are_printed() throws Exception {
        Session session = session();
        MessageProducer producer = session.createProducer(queue);
        MapMessage map = session.createMapMessage();
        map.setString("city", "Oslo");
        producer.send(map);
        StreamMessage stream = session.createStreamMessage();
        stream.writeInt(7);
        stream.writeString("seven");
        producer.send(stream);
        producer.send(session.createObjectMessage("hello"));
        producer.send(session.createMessage());
        String expected = "{\"city\":\"Oslo\"}\n[7,\"seven\"]\nhello\n\n";
        assertEquals(new Result(0, expected, ""), run(command("browse")));
        assertTrue(run(command("browse", "--json")).out().contains("\"body_type\":\"stream\""));
        assertEquals(new Result(0, expected, ""), run(command("receive", "--count", "4")));
    }

    @Test
    void an_opaque_object_stops_the_command_and_stays() throws Exception {
        Session session = session();
        for (String ack : List.of("individual", "client", "auto")) {
            send(queue, "before");
            session.createProducer(queue).send(session.createObjectMessage(7));
            send(queue, "after");
            Result result = run(command("receive", "--ack", ack));
            assertEquals(1, result.code(), result.err());
            assertEquals("before\n", result.out());
            assertTrue(result.err().contains("serialized Java object"), result.err());
            MessageConsumer consumer = session.createConsumer(queue);
            assertEquals(7, ((ObjectMessage) receive(consumer)).getObject());
            assertEquals("after", text(consumer));
            consumer.close();
        }
    }

    @Test
    void a_message_stays_if_stdout_is_full() throws Exception {
        send(queue, "kept");
        assertEquals(1, run(command("receive", "--ack", "auto").redirectOutput(new File("/dev/full"))).code());
        assertEquals("kept", text(session().createConsumer(queue)));
    }
}
