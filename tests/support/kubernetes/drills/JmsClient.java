import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.activemq.ActiveMQConnectionFactory;

/** ActiveMQ's client with default settings, as a client of traffic.py. Each argument is NAME=URL. */
public final class JmsClient {
    private static final CountDownLatch DRAIN = new CountDownLatch(1);
    private static final int INTERVAL_MS = Integer.parseInt(System.getenv("LEDGER_INTERVAL_MS"));
    private static final int HELD_EVERY = Integer.parseInt(System.getenv("LEDGER_HELD_EVERY"));

    private final String name;

    private JmsClient(String name) {
        this.name = name;
    }

    public static void main(String[] arguments) throws Exception {
        for (String argument : arguments) {
            String[] parts = argument.split("=", 2);
            new Thread(() -> new JmsClient(parts[0]).run(parts[1])).start();
        }
        while (System.in.read() >= 0) {
            DRAIN.countDown();
        }
        System.exit(0);
    }

    private void report(String event, Object detail) {
        System.out.println(name + " " + event + " " + detail.toString().replace('\n', ' '));
    }

    /** The failover transport must hide every fault, so an exception is a violation. */
    private void run(String url) {
        try {
            Connection connection = new ActiveMQConnectionFactory(url)
                    .createConnection(System.getenv("LEDGER_USER"), System.getenv("LEDGER_PASSWORD"));
            connection.start();
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            String prefix = System.getenv("LEDGER_PREFIX") + "." + name;
            Queue live = session.createQueue(prefix + ".live");
            Queue held = session.createQueue(prefix + ".held");
            consume(connection, live);
            MessageProducer producer = session.createProducer(null);
            for (int number = 1; !DRAIN.await(INTERVAL_MS, TimeUnit.MILLISECONDS); number++) {
                producer.send(number % HELD_EVERY == 0 ? held : live, session.createTextMessage("" + number));
                report("confirmed", number);
            }
            consume(connection, held);
        } catch (JMSException | InterruptedException failure) {
            report("violation", failure);
        }
    }

    private void consume(Connection connection, Queue queue) throws JMSException {
        connection.createSession(false, Session.AUTO_ACKNOWLEDGE).createConsumer(queue).setMessageListener(message -> {
            try {
                report("received", ((TextMessage) message).getText());
            } catch (JMSException failure) {
                report("violation", failure);
            }
        });
    }
}
