import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.TimeoutException;
import javax.jms.Connection;
import javax.jms.MessageConsumer;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.activemq.ActiveMQConnectionFactory;

/**
 * Prints the next COUNT text messages of a queue, one per line. Each is acknowledged automatically.
 *
 * <p>Usage: {@code PrintQueue ADDRESS QUEUE COUNT}
 */
public final class PrintQueue {
    private static final long TIMEOUT_MS = 15_000;

    public static void main(String[] arguments) throws Exception {
        var output = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        Connection broker = new ActiveMQConnectionFactory(null, null, arguments[0]).createConnection();
        try {
            Session reading = broker.createSession(false, Session.AUTO_ACKNOWLEDGE);
            MessageConsumer queue = reading.createConsumer(reading.createQueue(arguments[1]));
            broker.start();
            for (int missing = Integer.parseInt(arguments[2]); missing > 0; missing--) {
                if (!(queue.receive(TIMEOUT_MS) instanceof TextMessage next)) {
                    throw new TimeoutException(missing + " text messages did not arrive");
                }
                output.println(next.getText());
            }
        } finally {
            broker.close();
        }
    }
}
