package replicamq.matrix;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.Serializable;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collections;
import java.util.Enumeration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.jms.BytesMessage;
import javax.jms.Connection;
import javax.jms.ConnectionFactory;
import javax.jms.Destination;
import javax.jms.JMSException;
import javax.jms.MapMessage;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageEOFException;
import javax.jms.MessageProducer;
import javax.jms.ObjectMessage;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.StreamMessage;
import javax.jms.TextMessage;
import org.apache.activemq.ActiveMQConnectionFactory;

/**
 * The JMS side of tests/protocols_py/test_matrix.py, with the line protocol of {@link replicamq.network.Shell}.
 *
 * <p>A message is its type followed by words of the form {@code PART NAME JAVA-TYPE BASE64}, where the part is {@code body},
 * {@code property} or {@code field}.
 */
public final class Peer {
    private static final long WAIT_MS = 20_000;

    private final Connection connection;
    private final Session session;
    private final MessageProducer producer;
    private MessageConsumer consumer;
    private Destination replies;
    private Message last;

    private Peer(String url) throws JMSException, ReflectiveOperationException {
        // Qpid JMS is on the class path only for the tests that use it.
        ConnectionFactory factory = url.startsWith("amqp:")
                ? (ConnectionFactory) Class.forName("org.apache.qpid.jms.JmsConnectionFactory").getConstructor(String.class).newInstance(url)
                : new ActiveMQConnectionFactory(url);
        connection = factory.createConnection();
        session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        producer = session.createProducer(null);
        connection.start();
    }

    public static void main(String[] arguments) throws Exception {
        // The client's threads would keep a failed JVM alive, and the test waiting.
        Thread.currentThread().setUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            System.exit(1);
        });
        Map<String, Peer> peers = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split("\t", -1);
            try {
                if (words[1].equals("connect")) {
                    peers.put(words[0], new Peer(words[2]));
                    System.out.println("ok\t");
                } else {
                    System.out.println("ok\t" + peers.get(words[0]).run(words[1], Arrays.copyOfRange(words, 2, words.length)));
                }
            } catch (JMSException | RuntimeException failure) {
                System.out.println("failed\t" + failure.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    private String run(String command, String[] words) throws JMSException {
        switch (command) {
            case "subscribe" -> consumer = session.createConsumer(destination(words[0]), words[1]);
            case "expect-replies" -> {
                replies = session.createTemporaryQueue();
                consumer = session.createConsumer(replies);
            }
            case "send" -> {
                Message message = build(Arrays.copyOfRange(words, 1, words.length));
                if (replies != null) {
                    message.setJMSReplyTo(replies);
                }
                producer.send(destination(words[0]), message);
                producer.setPriority(Message.DEFAULT_PRIORITY);
                producer.setTimeToLive(Message.DEFAULT_TIME_TO_LIVE);
            }
            case "reply" -> {
                Message reply = session.createTextMessage(words[0]);
                reply.setJMSCorrelationID(last.getJMSCorrelationID() == null ? last.getJMSMessageID() : last.getJMSCorrelationID());
                producer.send(last.getJMSReplyTo(), reply);
            }
            case "receive" -> {
                last = consumer.receive(WAIT_MS);
                if (last == null) {
                    throw new IllegalStateException("no message arrived");
                }
                return describe(last);
            }
            case "close" -> connection.close();
            default -> throw new IllegalArgumentException(command);
        }
        return "";
    }

    private Destination destination(String address) throws JMSException {
        String name = address.substring("/queue/".length());
        return address.startsWith("/topic/") ? session.createTopic(name) : session.createQueue(name);
    }

    private Message build(String[] words) throws JMSException {
        Message message = switch (words[0]) {
            case "text" -> session.createTextMessage();
            case "bytes" -> session.createBytesMessage();
            case "map" -> session.createMapMessage();
            case "stream" -> session.createStreamMessage();
            case "object" -> session.createObjectMessage();
            default -> session.createMessage();
        };
        for (String word : Arrays.copyOfRange(words, 1, words.length)) {
            String[] parts = word.split(" ", -1);
            Object value = decode(parts[2], parts[3]);
            if (parts[0].equals("property")) {
                message.setObjectProperty(parts[1], value);
            } else if (parts[0].equals("field")) {
                setField(message, parts[1], value);
            } else if (message instanceof TextMessage text) {
                text.setText((String) value);
            } else if (message instanceof BytesMessage bytes) {
                bytes.writeBytes((byte[]) value);
            } else if (message instanceof MapMessage map) {
                map.setObject(parts[1], value);
            } else if (message instanceof StreamMessage stream) {
                stream.writeObject(value);
            } else {
                ((ObjectMessage) message).setObject((Serializable) value);
            }
        }
        return message;
    }

    private void setField(Message message, String name, Object value) throws JMSException {
        switch (name) {
            case "correlation" -> message.setJMSCorrelationID((String) value);
            case "type" -> message.setJMSType((String) value);
            case "reply_to" -> message.setJMSReplyTo(destination((String) value));
            case "priority" -> producer.setPriority(((Long) value).intValue());
            case "ttl_ms" -> producer.setTimeToLive((Long) value);
            default -> throw new IllegalArgumentException(name);
        }
    }

    private static String describe(Message message) throws JMSException {
        List<String> words = new ArrayList<>();
        if (message instanceof TextMessage text) {
            words.addAll(List.of("text", word("body", "", text.getText())));
        } else if (message instanceof BytesMessage bytes) {
            byte[] body = new byte[(int) bytes.getBodyLength()];
            bytes.readBytes(body);
            words.addAll(List.of("bytes", word("body", "", body)));
        } else if (message instanceof ObjectMessage object) {
            words.addAll(List.of("object", word("body", "", object.getObject())));
        } else if (message instanceof MapMessage map) {
            words.add("map");
            for (Object name : Collections.list((Enumeration<?>) map.getMapNames())) {
                words.add(word("body", name, map.getObject((String) name)));
            }
        } else if (message instanceof StreamMessage stream) {
            words.add("stream");
            try {
                while (true) {
                    words.add(word("body", words.size(), stream.readObject()));
                }
            } catch (MessageEOFException end) {
                // JMS has no other way to find the end.
            }
        } else {
            words.add("empty");
        }
        for (Object name : Collections.list((Enumeration<?>) message.getPropertyNames())) {
            words.add(word("property", name, message.getObjectProperty((String) name)));
        }
        words.add(word("field", "correlation", message.getJMSCorrelationID()));
        words.add(word("field", "id", message.getJMSMessageID()));
        words.add(word("field", "type", message.getJMSType()));
        words.add(word("field", "reply_to", message.getJMSReplyTo() instanceof Queue queue ? queue.getQueueName() : null));
        words.add(word("field", "priority", message.getJMSPriority()));
        words.add(word("field", "expiration", message.getJMSExpiration()));
        words.add(word("field", "mode", message.getJMSDeliveryMode()));
        return String.join("\t", words);
    }

    private static String word(String part, Object name, Object value) {
        byte[] bytes = value instanceof byte[] raw ? raw : String.valueOf(value).getBytes(UTF_8);
        String type = value == null ? "null" : value.getClass().getSimpleName();
        return String.join(" ", part, name.toString(), type, Base64.getEncoder().encodeToString(bytes));
    }

    private static Object decode(String type, String base64) {
        byte[] bytes = Base64.getDecoder().decode(base64);
        String text = new String(bytes, UTF_8);
        return switch (type) {
            case "byte[]" -> bytes;
            case "Boolean" -> Boolean.valueOf(text);
            case "Byte" -> Byte.valueOf(text);
            case "Short" -> Short.valueOf(text);
            case "Integer" -> Integer.valueOf(text);
            case "Long" -> Long.valueOf(text);
            case "Float" -> Float.valueOf(text);
            case "Double" -> Double.valueOf(text);
            default -> text;
        };
    }
}
