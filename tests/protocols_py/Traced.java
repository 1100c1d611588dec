import jakarta.jms.Session;
import java.util.concurrent.CountDownLatch;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Sends one message to its own listener. OpenTelemetry's agent adds all tracing. */
public class Traced {
    public static void main(String[] arguments) throws Exception {
        try (var connection = new ActiveMQConnectionFactory(arguments[0]).createConnection()) {
            var session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            var queue = session.createQueue("traced");
            var received = new CountDownLatch(1);
            session.createProducer(queue).send(session.createTextMessage("order"));
            session.createConsumer(queue).setMessageListener(message -> received.countDown());
            connection.start();
            received.await();
        }
    }
}
