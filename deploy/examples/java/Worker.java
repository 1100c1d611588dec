import jakarta.jms.JMSException;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import jakarta.jms.TransactionRolledBackException;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Processes orders, and acknowledges each one after its work is done. */
public class Worker {
    static void process(String order) throws Exception {
        if (!order.startsWith("order-")) {
            throw new IllegalArgumentException("not an order");
        }
        System.out.println("processing " + order);
        Thread.sleep(1000); // Your work goes here.
        System.out.println("done " + order);
    }

    public static void main(String[] arguments) throws JMSException {
        var brokers = System.getenv()
                .getOrDefault("BROKERS", "tcp://127.0.0.1:61616,tcp://127.0.0.1:61626");
        var factory = new ActiveMQConnectionFactory("failover:(" + brokers + ")");
        factory.setUserName(System.getenv("BROKER_USER"));
        factory.setPassword(System.getenv("BROKER_PASSWORD"));
        factory.getPrefetchPolicy().setQueuePrefetch(1);
        try (var connection = factory.createConnection()) {
            var session = connection.createSession(true, Session.SESSION_TRANSACTED);
            var consumer = session.createConsumer(session.createQueue("orders"));
            connection.start();
            for (var message = consumer.receive(); message != null; message = consumer.receive()) {
                var order = message instanceof TextMessage text ? text.getText() : "(not text)";
                try {
                    process(order);
                } catch (Exception error) {
                    System.out.println("failed " + order + ": " + error.getMessage());
                    session.rollback();
                    continue;
                }
                try {
                    session.commit();
                } catch (TransactionRolledBackException error) {
                    System.out.println("a failover interrupted the commit of " + order);
                }
            }
        }
    }
}
