import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;

/**
 * A clock that advances only between the round trips of a persistent message.
 *
 * <p>It slows down on an overloaded machine, so a pause of the broker or of this program does not look like a stuck application.
 */
final class Clock {
    private static final long TICK_MILLIS = 500;
    private static final long RECEIVE_MILLIS = 30_000;

    private static volatile long millis;

    static long millis() {
        return millis;
    }

    static void start(Connection connection) throws JMSException {
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        Queue queue = session.createQueue("clock." + Applications.ID);
        MessageProducer producer = session.createProducer(queue);
        MessageConsumer consumer = session.createConsumer(queue);
        new Thread(() -> {
            while (true) {
                try {
                    Thread.sleep(TICK_MILLIS);
                    producer.send(session.createTextMessage("tick"));
                    consumer.receive(RECEIVE_MILLIS);
                    millis += TICK_MILLIS;
                } catch (JMSException | InterruptedException failure) {
                    System.err.println("clock: " + failure);
                }
            }
        }).start();
    }
}
