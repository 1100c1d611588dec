import jakarta.jms.DeliveryMode;
import jakarta.jms.JMSException;
import jakarta.jms.Session;
import java.util.Scanner;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Sends each line of standard input as an order. */
public class Send {
    public static void main(String[] arguments) throws JMSException {
        var brokers = System.getenv()
                .getOrDefault("BROKERS", "tcp://127.0.0.1:61616,tcp://127.0.0.1:61626");
        var factory = new ActiveMQConnectionFactory("failover:(" + brokers + ")");
        factory.setUserName(System.getenv("BROKER_USER"));
        factory.setPassword(System.getenv("BROKER_PASSWORD"));
        try (var connection = factory.createConnection()) {
            var session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            var producer = session.createProducer(session.createQueue("orders"));
            producer.setDeliveryMode(DeliveryMode.PERSISTENT);
            var lines = new Scanner(System.in);
            while (lines.hasNextLine()) {
                var order = lines.nextLine();
                // Returns once the broker has stored the order. After a failover, the
                // client repeats the send with the same message ID, which is its key.
                producer.send(session.createTextMessage(order));
                System.out.println("confirmed " + order);
            }
        }
    }
}
