import java.nio.charset.StandardCharsets;
import javax.jms.Connection;
import javax.jms.DeliveryMode;
import javax.jms.MessageProducer;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnectionFactory;

/**
 * Sends each line of standard input to a queue as a text message, all in one transaction.
 *
 * <p>Usage: {@code SendLines ADDRESS QUEUE persistent|non-persistent}
 */
public final class SendLines {
    public static void main(String[] arguments) throws Exception {
        int mode = switch (arguments[2]) {
            case "persistent" -> DeliveryMode.PERSISTENT;
            case "non-persistent" -> DeliveryMode.NON_PERSISTENT;
            default -> throw new IllegalArgumentException("expected persistent or non-persistent: " + arguments[2]);
        };
        var lines = new String(System.in.readAllBytes(), StandardCharsets.UTF_8).lines().toList();

        // A null user and password are the client's defaults: the connection is anonymous.
        Connection broker = new ActiveMQConnectionFactory(null, null, arguments[0]).createConnection();
        try {
            // JMS ignores the acknowledgement mode of a transacted session, and many applications pass this one.
            Session batch = broker.createSession(true, Session.AUTO_ACKNOWLEDGE);
            MessageProducer queue = batch.createProducer(batch.createQueue(arguments[1]));
            queue.setDeliveryMode(mode);
            for (String line : lines) {
                queue.send(batch.createTextMessage(line));
            }
            batch.commit();
            System.out.println("committed " + lines.size());
        } finally {
            broker.close();
        }
    }
}
