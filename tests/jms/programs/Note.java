import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import javax.jms.Connection;
import javax.jms.Destination;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.activemq.ActiveMQConnectionFactory;

/**
 * Passes one text message through a queue or topic, with a transaction at each end. {@code post} sends standard input with the
 * producer's default settings. {@code await} blocks until a message arrives and prints it.
 *
 * <p>Usage: {@code Note ADDRESS post|await queue|topic NAME}
 */
public final class Note {
    public static void main(String[] arguments) throws Exception {
        Connection broker = new ActiveMQConnectionFactory(arguments[0]).createConnection();
        try {
            broker.start();
            Session work = broker.createSession(true, Session.AUTO_ACKNOWLEDGE);
            Destination board = switch (arguments[2]) {
                case "queue" -> work.createQueue(arguments[3]);
                case "topic" -> work.createTopic(arguments[3]);
                default -> throw new IllegalArgumentException("expected queue or topic: " + arguments[2]);
            };
            switch (arguments[1]) {
                case "post" -> post(work, board);
                case "await" -> await(work, board);
                default -> throw new IllegalArgumentException("expected post or await: " + arguments[1]);
            }
            work.commit();
            work.close();
        } finally {
            broker.close();
        }
    }

    private static void post(Session work, Destination board) throws Exception {
        String note = new String(System.in.readAllBytes(), StandardCharsets.UTF_8);
        work.createProducer(board).send(work.createTextMessage(note));
    }

    private static void await(Session work, Destination board) throws Exception {
        var note = (TextMessage) work.createConsumer(board).receive();
        new PrintStream(System.out, true, StandardCharsets.UTF_8).println(note.getText());
    }
}
