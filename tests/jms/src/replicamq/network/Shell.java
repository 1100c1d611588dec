package replicamq.network;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.Field;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Enumeration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import javax.jms.BytesMessage;
import javax.jms.Connection;
import javax.jms.DeliveryMode;
import javax.jms.Destination;
import javax.jms.JMSException;
import javax.jms.MapMessage;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.ObjectMessage;
import javax.jms.Queue;
import javax.jms.QueueBrowser;
import javax.jms.Session;
import javax.jms.StreamMessage;
import javax.jms.TextMessage;
import javax.jms.Topic;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.ActiveMQMessageConsumer;
import org.apache.activemq.command.ActiveMQMessage;
import org.apache.activemq.command.DestinationInfo;

/**
 * JMS clients with default settings, driven by tests/network_py so that many tests share one JVM.
 *
 * <p>Each input line is a client's name, a command and its arguments, separated by tabs. The answer is one line: {@code ok} or
 * {@code failed}, a tab, and the result. Destinations are written as in STOMP.
 */
public final class Shell {
    private static final long WAIT_MS = 30_000;
    private static final long HOUR_MS = 3_600_000;

    private final Connection connection;
    private final Session session;
    private final MessageProducer producer;
    private MessageConsumer consumer;
    private Destination replyTo;

    private Shell(String url, String user, String password) throws JMSException {
        ActiveMQConnectionFactory factory = new ActiveMQConnectionFactory(url);
        connection = user.isEmpty() ? factory.createConnection() : factory.createConnection(user, password);
        session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        producer = session.createProducer(null);
        connection.start();
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Shell> clients = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split("\t", -1);
            try {
                if (words[1].equals("connect")) {
                    clients.put(words[0], new Shell(words[2], words[3], words[4]));
                    System.out.println("ok\t");
                } else {
                    System.out.println("ok\t" + clients.get(words[0]).run(words[1], Arrays.copyOfRange(words, 2, words.length)));
                }
            } catch (JMSException | RuntimeException failure) {
                System.out.println("failed\t" + failure.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    private String run(String command, String[] arguments) throws JMSException {
        switch (command) {
            case "subscribe" -> consumer = session.createConsumer(destination(arguments[0]));
            case "subscribe-client-ack" ->
                    consumer = connection.createSession(false, Session.CLIENT_ACKNOWLEDGE).createConsumer(destination(arguments[0]));
            case "browse" -> consumer = consumerOf(session.createBrowser((Queue) destination(arguments[0])));
            case "prefetched" -> {
                return String.valueOf(((ActiveMQMessageConsumer) consumer).getMessageSize());
            }
            case "state" -> {
                return state();
            }
            case "subscribe-temporary" -> {
                replyTo = arguments[0].equals("queue") ? session.createTemporaryQueue() : session.createTemporaryTopic();
                consumer = session.createConsumer(replyTo);
            }
            case "subscribe-durable" -> consumer = session.createDurableSubscriber(
                    (Topic) destination(arguments[0]), arguments[1], arguments[2], Boolean.parseBoolean(arguments[3]));
            case "send-numbers" -> sendNumbers(arguments);
            case "receive-numbers" -> {
                return receiveNumbers(Integer.parseInt(arguments[0]));
            }
            case "send" -> send(destination(arguments[0]), arguments[1], replyTo);
            case "send-delayed" -> {
                Message message = session.createTextMessage(arguments[1]);
                message.setLongProperty("AMQ_SCHEDULED_DELAY", Long.parseLong(arguments[2]));
                producer.send(destination(arguments[0]), message, DeliveryMode.PERSISTENT, 4, Long.parseLong(arguments[3]));
            }
            case "receive" -> {
                return ((TextMessage) receive()).getText();
            }
            case "receive-quoted" -> {
                return ((TextMessage) ((ActiveMQMessage) receive()).getDataStructure()).getText();
            }
            case "receive-destination" -> {
                Message message = receive();
                return message.getJMSDestination() + (message instanceof TextMessage text ? " " + text.getText() : "");
            }
            case "receive-subject" -> {
                return String.valueOf(((DestinationInfo) ((ActiveMQMessage) receive()).getDataStructure()).getDestination());
            }
            case "answer" -> {
                TextMessage request = (TextMessage) receive();
                send(request.getJMSReplyTo(), "re: " + request.getText(), null);
            }
            case "send-samples" -> {
                return sendSamples(destination(arguments[0]));
            }
            case "describe" -> {
                return describe(receive());
            }
            case "close" -> connection.close();
            default -> throw new IllegalArgumentException(command);
        }
        return "";
    }

    /** The browser's own API does not show what it has prefetched. */
    private static MessageConsumer consumerOf(QueueBrowser browser) throws JMSException {
        browser.getEnumeration();
        try {
            Field field = browser.getClass().getDeclaredField("consumer");
            field.setAccessible(true);
            return (MessageConsumer) field.get(browser);
        } catch (ReflectiveOperationException failure) {
            throw new IllegalStateException(failure);
        }
    }

    private String state() {
        try {
            consumer.getMessageSelector();
            return "open";
        } catch (JMSException closed) {
            return ((ActiveMQConnection) connection).isTransportFailed() ? "disconnected" : "closed";
        }
    }

    private Destination destination(String address) throws JMSException {
        String name = address.split("/", 3)[2];
        return address.startsWith("/topic/") ? session.createTopic(name) : session.createQueue(name);
    }

    private void send(Destination destination, String text, Destination replies) throws JMSException {
        Message message = session.createTextMessage(text);
        message.setJMSReplyTo(replies);
        producer.send(destination, message);
    }

    private Message receive() throws JMSException {
        Message message = consumer.receive(WAIT_MS);
        if (message == null) {
            throw new JMSException("no message arrived");
        }
        return message;
    }

    /**
     * Sends the numbers from arguments[1] up to arguments[2] in one transaction, each as a text and as the property {@code number}.
     * Further arguments are {@code name=value}: {@code padding}, {@code ttl}, or a property.
     */
    private void sendNumbers(String[] arguments) throws JMSException {
        Map<String, String> options = new HashMap<>();
        Arrays.stream(arguments).skip(3).map(option -> option.split("=", 2)).forEach(pair -> options.put(pair[0], pair[1]));
        String padding = " ".repeat(Integer.parseInt(options.getOrDefault("padding", "0")));
        Session transacted = connection.createSession(true, Session.SESSION_TRANSACTED);
        MessageProducer sender = transacted.createProducer(destination(arguments[0]));
        sender.setTimeToLive(Long.parseLong(options.getOrDefault("ttl", "0")));
        for (int number = Integer.parseInt(arguments[1]); number < Integer.parseInt(arguments[2]); number++) {
            Message message = transacted.createTextMessage(number + padding);
            message.setIntProperty("number", number);
            for (Map.Entry<String, String> option : options.entrySet()) {
                message.setStringProperty(option.getKey(), option.getValue());
            }
            sender.send(message);
        }
        transacted.commit();
        transacted.close();
    }

    /** Each number, with {@code r} after that of a redelivered message. Fails if a message has lost some of its padding. */
    private String receiveNumbers(int count) throws JMSException {
        List<String> numbers = new ArrayList<>();
        while (numbers.size() < count) {
            TextMessage message = (TextMessage) receive();
            String number = message.getText().strip();
            int padding = message.propertyExists("padding") ? message.getIntProperty("padding") : 0;
            if (message.getText().length() != number.length() + padding) {
                throw new JMSException("message " + number + " has " + message.getText().length() + " characters");
            }
            numbers.add(number + (message.getJMSRedelivered() ? "r" : ""));
        }
        return String.join(" ", numbers);
    }

    /** Sends one message of each type, with properties of each type, and returns their descriptions. */
    private String sendSamples(Destination destination) throws JMSException {
        BytesMessage bytes = session.createBytesMessage();
        bytes.writeBytes(new byte[] {0, -1, 7});
        MapMessage map = session.createMapMessage();
        map.setLong("value", 7);
        StreamMessage stream = session.createStreamMessage();
        stream.writeDouble(0.5);
        Message text = session.createTextMessage("text");
        List<String> sent = new ArrayList<>();
        for (Message message : List.of(text, bytes, map, stream, session.createObjectMessage("object"), session.createMessage())) {
            for (Object value : List.of(true, (byte) 1, (short) 2, 3, 4L, 5.5f, 6.5, "seven")) {
                message.setObjectProperty("a" + value.getClass().getSimpleName(), value);
            }
            message.setStringProperty("JMSXGroupID", "group");
            message.setJMSCorrelationID("correlation");
            message.setJMSType("sample");
            message.setJMSReplyTo(session.createQueue("replies"));
            producer.send(destination, message, DeliveryMode.PERSISTENT, 7, HOUR_MS);
            sent.add(describe(message));
        }
        return String.join("\t", sent);
    }

    private static String describe(Message message) throws JMSException {
        Map<String, String> properties = new TreeMap<>();
        for (Object name : Collections.list((Enumeration<?>) message.getPropertyNames())) {
            Object value = message.getObjectProperty((String) name);
            properties.put((String) name, value.getClass().getSimpleName() + ":" + value);
        }
        return Arrays.asList(message.getJMSMessageID(), message.getJMSDestination(), message.getJMSTimestamp(), message.getJMSExpiration(),
                message.getJMSPriority(), message.getJMSDeliveryMode(), message.getJMSRedelivered(), message.getJMSCorrelationID(),
                message.getJMSType(), message.getJMSReplyTo(), message.getStringProperty("JMSXGroupID"), properties,
                message.getClass().getSimpleName(), body(message)).toString();
    }

    private static Object body(Message message) throws JMSException {
        if (message instanceof BytesMessage bytes) {
            bytes.reset();
            byte[] content = new byte[(int) bytes.getBodyLength()];
            bytes.readBytes(content);
            return Arrays.toString(content);
        }
        if (message instanceof StreamMessage stream) {
            stream.reset();
            return stream.readObject();
        }
        if (message instanceof MapMessage map) {
            return map.getObject("value");
        }
        if (message instanceof ObjectMessage object) {
            return object.getObject();
        }
        return message instanceof TextMessage text ? text.getText() : null;
    }
}
