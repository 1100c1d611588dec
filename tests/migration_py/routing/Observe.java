import java.util.ArrayList;
import java.util.Collections;
import java.util.Enumeration;
import java.util.List;
import javax.jms.Connection;
import javax.jms.DeliveryMode;
import javax.jms.Destination;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.QueueBrowser;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.command.ActiveMQMessage;

/** Prints how the broker at the given URL, configured by activemq.xml in this directory, routes messages. */
public final class Observe {
    private static final long WAIT_MS = 60_000;
    private static final long HOUR_MS = 3_600_000;
    private static final String OPTIONS =
            "?jms.alwaysSyncSend=true&jms.redeliveryPolicy.maximumRedeliveries=1&jms.redeliveryPolicy.initialRedeliveryDelay=0";

    private final Connection connection;
    private final Session session;
    private final MessageProducer producer;

    private Observe(String url) throws JMSException {
        connection = new ActiveMQConnectionFactory(url + OPTIONS).createConnection();
        session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        producer = session.createProducer(null);
        connection.start();
    }

    public static void main(String[] arguments) throws JMSException {
        Observe observe = new Observe(arguments[0]);
        try {
            observe.composites();
            observe.transactions();
            observe.virtualTopics();
            observe.headers();
            observe.redelivery();
        } finally {
            observe.connection.close();
        }
    }

    private void composites() throws JMSException {
        for (String queue : List.of("orders", "returns", "invoices.eu")) {
            send(session.createQueue(queue), 5, 50, 500);
        }
        show("orders", "orders.small", "orders.large", "returns", "returns.large", "invoices.eu", "ledger.a", "ledger.b");
        MessageConsumer tap = session.createConsumer(session.createTopic("tap.plain.copy"));
        send(session.createQueue("plain"), 7);
        System.out.println("mirror: " + receive(tap).getIntProperty("amount"));
    }

    private void transactions() throws JMSException {
        Session transacted = connection.createSession(true, Session.SESSION_TRANSACTED);
        MessageProducer orders = transacted.createProducer(transacted.createQueue("orders"));
        orders.send(amount(1));
        transacted.rollback();
        orders.send(amount(2));
        orders.send(amount(20));
        transacted.commit();
        show("orders.small");
    }

    private void virtualTopics() throws JMSException {
        String[] queues = {"app.a.events.start.in", "app.a.events.start", "Consumer.a.VirtualTopic.t", "pager.away.alerts"};
        for (String queue : queues) {
            session.createConsumer(session.createQueue(queue)).close();
        }
        MessageConsumer selective = session.createConsumer(session.createQueue("pager.here.alerts"), "amount > 100");
        for (String topic : List.of("events.start", "VirtualTopic.t", "alerts")) {
            send(session.createTopic(topic), 5, 500);
        }
        System.out.println("selected: " + receive(selective).getIntProperty("amount"));
        selective.close();
        show(queues);
        show("pager.here.alerts", "app.early.events.start.in");
    }

    private void headers() throws JMSException {
        Destination queue = session.createQueue("headers");
        MessageConsumer consumer = session.createConsumer(queue);
        for (long hours : new long[] {0, 1, 5}) {
            long start = System.currentTimeMillis();
            producer.send(queue, new FromSlowClock(), DeliveryMode.NON_PERSISTENT, 4, hours * HOUR_MS);
            Message message = receive(consumer);
            System.out.printf("time to live %d h: lives %d ms, restamped %b, persistent %b%n", hours,
                    message.getJMSExpiration() - message.getJMSTimestamp(), message.getJMSTimestamp() > start - HOUR_MS,
                    message.getJMSDeliveryMode() == DeliveryMode.PERSISTENT);
        }
    }

    /** The client redelivers a message once, and then rejects it. */
    private void redelivery() throws JMSException {
        MessageConsumer deadLetters = session.createConsumer(session.createQueue("ActiveMQ.DLQ"));
        reject("other", 1, 2);
        reject("work.once", 2, 2);
        System.out.println("dead letter: " + receive(deadLetters).getIntProperty("amount"));
        reject("work.retried", 3, 4);
        System.out.println("dead letter: " + receive(deadLetters).getIntProperty("amount"));
        show("other", "work.once", "work.retried");
    }

    private void reject(String queue, int amount, int deliveries) throws JMSException {
        send(session.createQueue(queue), amount);
        Session transacted = connection.createSession(true, Session.SESSION_TRANSACTED);
        MessageConsumer consumer = transacted.createConsumer(transacted.createQueue(queue));
        List<String> seen = new ArrayList<>();
        while (seen.size() < deliveries) {
            Message message = receive(consumer);
            String delay = message.propertyExists("redeliveryDelay") ? " after " + message.getLongProperty("redeliveryDelay") : "";
            seen.add(message.getIntProperty("JMSXDeliveryCount") + delay);
            transacted.rollback();
        }
        transacted.close();
        System.out.println("deliveries from " + queue + ": " + seen);
    }

    private Message amount(int amount) throws JMSException {
        Message message = session.createMessage();
        message.setIntProperty("amount", amount);
        return message;
    }

    private void send(Destination destination, int... amounts) throws JMSException {
        for (int amount : amounts) {
            producer.send(destination, amount(amount));
        }
    }

    private static Message receive(MessageConsumer consumer) throws JMSException {
        Message message = consumer.receive(WAIT_MS);
        if (message == null) {
            throw new JMSException("no message arrived");
        }
        return message;
    }

    private void show(String... queues) throws JMSException {
        for (String queue : queues) {
            QueueBrowser browser = session.createBrowser(session.createQueue(queue));
            List<String> found = new ArrayList<>();
            for (Object next : Collections.list((Enumeration<?>) browser.getEnumeration())) {
                ActiveMQMessage message = (ActiveMQMessage) next;
                Destination origin = message.getOriginalDestination();
                found.add(message.getIntProperty("amount") + (origin == null ? "" : " from " + origin));
            }
            browser.close();
            System.out.println(queue + ": " + found);
        }
    }

    /** A message from a producer whose clock is a day behind. */
    private static final class FromSlowClock extends ActiveMQMessage {
        @Override
        public void setJMSTimestamp(long time) {
            super.setJMSTimestamp(time - 24 * HOUR_MS);
        }

        @Override
        public void setJMSExpiration(long time) {
            super.setJMSExpiration(time == 0 ? 0 : time - 24 * HOUR_MS);
        }
    }
}
