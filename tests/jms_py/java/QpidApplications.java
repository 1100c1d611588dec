import jakarta.jms.Connection;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import jakarta.jms.Topic;
import java.util.ArrayList;
import java.util.List;
import org.apache.qpid.jms.JmsConnectionFactory;

/** Small applications of Qpid JMS with default settings. Each prints one line. The argument is the broker's URL. */
public final class QpidApplications {
    private static final long WAIT_MS = 20_000;
    private static JmsConnectionFactory factory;

    public static void main(String[] arguments) throws JMSException {
        factory = new JmsConnectionFactory(arguments[0]);
        try (Connection connection = connect()) {
            replyAfterTheRequesterHasLeft(connection);
            closeWithoutAcknowledging(connection, "client", Session.CLIENT_ACKNOWLEDGE);
            closeWithoutAcknowledging(connection, "transacted", Session.SESSION_TRANSACTED);
            takeOneMessagePerConnection(connection);
            delayOwnMessage(connection);
            subscribeToTemporaryTopic(connection);
        }
    }

    private static Connection connect() throws JMSException {
        Connection connection = factory.createConnection();
        connection.start();
        return connection;
    }

    private static void send(Session session, Destination destination, String... bodies) throws JMSException {
        try (MessageProducer producer = session.createProducer(destination)) {
            for (String body : bodies) {
                producer.send(session.createTextMessage(body));
            }
        }
    }

    private static String text(MessageConsumer consumer) throws JMSException {
        return consumer.receive(WAIT_MS).getBody(String.class);
    }

    private static int deliveryCount(Session session, String queue) throws JMSException {
        Message message = session.createConsumer(session.createQueue(queue)).receive(WAIT_MS);
        return message.getIntProperty("JMSXDeliveryCount");
    }

    private static void replyAfterTheRequesterHasLeft(Connection connection) throws JMSException {
        Session service = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer requests = service.createConsumer(service.createQueue("requests"));
        Destination queue;
        Destination topic;
        MessageProducer early;
        try (Connection requester = connect()) {
            Session session = requester.createSession();
            for (Destination replyTo : List.of(session.createTemporaryQueue(), session.createTemporaryTopic())) {
                Message request = session.createMessage();
                request.setJMSReplyTo(replyTo);
                session.createProducer(session.createQueue("requests")).send(request);
            }
            queue = requests.receive(WAIT_MS).getJMSReplyTo();
            topic = requests.receive(WAIT_MS).getJMSReplyTo();
            early = service.createProducer(queue);
        }
        early.send(service.createTextMessage("reply"));
        service.createProducer(null).send(queue, service.createTextMessage("reply"));
        send(service, queue, "reply");
        send(service, topic, "reply");
        send(service, service.createQueue("bookings"), "booked");
        service.commit();
        System.out.println("requester gone: " + text(service.createConsumer(service.createQueue("bookings"))));
    }

    private static void closeWithoutAcknowledging(Connection connection, String queue, int mode) throws JMSException {
        Session sender = connection.createSession();
        send(sender, sender.createQueue(queue), "job");
        List<Integer> counts = new ArrayList<>();
        for (int round = 0; round < 3; round++) {
            try (Session session = connection.createSession(mode)) {
                counts.add(deliveryCount(session, queue));
            }
            try (Connection own = connect()) {
                counts.add(deliveryCount(own.createSession(mode), queue));
            }
        }
        System.out.println(queue + ": " + counts);
    }

    private static void takeOneMessagePerConnection(Connection connection) throws JMSException {
        Session sender = connection.createSession();
        send(sender, sender.createQueue("prefetched"), "a", "b", "c");
        List<Integer> counts = new ArrayList<>();
        for (int round = 0; round < 3; round++) {
            try (Connection own = connect()) {
                counts.add(deliveryCount(own.createSession(), "prefetched"));
            }
        }
        System.out.println("prefetched: " + counts);
    }

    private static void delayOwnMessage(Connection connection) throws JMSException {
        Session session = connection.createSession();
        Topic topic = session.createTopic("chat");
        MessageConsumer noLocal = session.createConsumer(topic, null, true);
        try (Connection other = connect()) {
            Session others = other.createSession();
            MessageConsumer witness = others.createConsumer(topic);
            MessageProducer producer = session.createProducer(topic);
            producer.setDeliveryDelay(200);
            producer.send(session.createTextMessage("own"));
            send(others, topic, "after " + text(witness));
        }
        System.out.println("no local: " + text(noLocal));
    }

    private static void subscribeToTemporaryTopic(Connection connection) throws JMSException {
        Session session = connection.createSession();
        Topic topic = session.createTemporaryTopic();
        MessageConsumer first = session.createSharedConsumer(topic, "workers");
        MessageConsumer second = session.createSharedConsumer(topic, "workers");
        send(session, topic, "job");
        int copies = 0;
        for (MessageConsumer consumer : List.of(first, second)) {
            copies += consumer.receiveNoWait() == null ? 0 : 1;
        }
        System.out.println("shared: " + copies);
        try {
            session.createSharedDurableConsumer(topic, "kept");
            System.out.println("durable: accepted");
        } catch (JMSException refused) {
            System.out.println("durable: refused");
        }
    }
}
