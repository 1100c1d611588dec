import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import javax.jms.BytesMessage;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;

/** ActiveMQ's client, driven by one command per line. Each is answered with "ok RESULT" or "error EXCEPTION". */
public final class UdpClient {
    private static final long WAIT_MS = 60_000;

    private final Map<String, MessageConsumer> consumers = new HashMap<>();
    private BlockingQueue<JMSException> failures;
    private Connection connection;
    private Session session;

    public static void main(String[] arguments) throws Exception {
        UdpClient client = new UdpClient();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                System.out.println("ok " + client.run(line.split(" ")));
            } catch (Exception e) {
                Throwable error = e instanceof ExecutionException ? e.getCause() : e;
                System.out.println("error " + error.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    private Object run(String[] words) throws Exception {
        int[] numbers = Arrays.stream(words).filter(word -> word.matches("\\d+")).mapToInt(Integer::parseInt).toArray();
        switch (words[0]) {
            case "connect" -> connect(words[1], words.length > 2 ? words[2] : null, words.length > 3 ? words[3] : null);
            case "transacted" -> open(true, Session.SESSION_TRANSACTED);
            case "client-acknowledge" -> open(false, Session.CLIENT_ACKNOWLEDGE);
            case "send" -> send(session, words[1], numbers[0], numbers[1], numbers[2]);
            case "send-in-threads" -> sendInThreads(words[1], numbers[0], numbers[1], numbers[2]);
            case "receive" -> {
                return receive(words[1], numbers[0]);
            }
            case "subscribe" -> consumers.put(words[1], session.createConsumer(session.createTopic(words[1])));
            case "take" -> {
                return take(words[1]);
            }
            case "select" -> session.createConsumer(session.createQueue(words[1]), words[2]).close();
            case "request" -> {
                return request(words[1]);
            }
            case "commit" -> session.commit();
            case "rollback" -> session.rollback();
            case "failure" -> {
                return failures.poll(WAIT_MS, TimeUnit.MILLISECONDS);
            }
            case "close" -> connection.close();
            default -> throw new IllegalArgumentException(words[0]);
        }
        return "";
    }

    private void connect(String url, String user, String password) throws JMSException {
        failures = new LinkedBlockingQueue<>();
        connection = new ActiveMQConnectionFactory(url).createConnection(user, password);
        extendRequestTimeout();
        connection.setExceptionListener(failures::add);
        connection.start();
        open(false, Session.AUTO_ACKNOWLEDGE);
    }

    /** The default of two seconds is too short for a loaded machine. Set UDP_DEFAULT_TIMEOUT to keep it. */
    @SuppressWarnings("deprecation")
    private void extendRequestTimeout() {
        var transport = ((ActiveMQConnection) connection).getTransport();
        var reliable = transport.narrow(org.apache.activemq.transport.reliable.ReliableTransport.class);
        if (reliable != null && System.getenv("UDP_DEFAULT_TIMEOUT") == null) {
            reliable.setRequestTimeout((int) WAIT_MS);
        }
    }

    private void open(boolean isTransacted, int mode) throws JMSException {
        consumers.clear();
        session = connection.createSession(isTransacted, mode);
    }

    private static byte[] body(int number, int size) {
        byte[] body = new byte[size];
        new Random(number).nextBytes(body);
        return body;
    }

    private static void send(Session session, String queue, int first, int count, int size) throws JMSException {
        MessageProducer producer = session.createProducer(session.createQueue(queue));
        for (int number = first; number < first + count; number++) {
            BytesMessage message = session.createBytesMessage();
            message.setIntProperty("number", number);
            message.setIntProperty("size", size);
            message.writeBytes(body(number, size));
            producer.send(message);
        }
        producer.close();
    }

    private void sendInThreads(String queue, int threads, int count, int size) throws Exception {
        List<Callable<Void>> senders = new ArrayList<>();
        for (int thread = 0; thread < threads; thread++) {
            Session own = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            int first = thread * count;
            senders.add(() -> {
                send(own, queue, first, count, size);
                return null;
            });
        }
        ExecutorService pool = Executors.newFixedThreadPool(threads);
        for (Future<Void> sent : pool.invokeAll(senders)) {
            sent.get();
        }
        pool.shutdown();
    }

    /** Checks each body, and returns the numbers in the order of arrival. A redelivered one is followed by "r". */
    private String receive(String queue, int count) throws JMSException {
        if (!consumers.containsKey(queue)) {
            consumers.put(queue, session.createConsumer(session.createQueue(queue)));
        }
        StringBuilder numbers = new StringBuilder();
        for (int index = 0; index < count; index++) {
            BytesMessage message = (BytesMessage) consumers.get(queue).receive(WAIT_MS);
            if (message == null) {
                throw new IllegalStateException("only " + index + " messages arrived; " + failures);
            }
            int number = message.getIntProperty("number");
            byte[] body = new byte[(int) message.getBodyLength()];
            message.readBytes(body);
            if (!Arrays.equals(body, body(number, message.getIntProperty("size")))) {
                throw new IllegalStateException("message " + number + " is corrupt");
            }
            numbers.append(number).append(message.getJMSRedelivered() ? "r " : " ");
        }
        return numbers.toString();
    }

    /** Returns the body of the next message of a subscribed topic. */
    private String take(String topic) throws JMSException {
        BytesMessage message = (BytesMessage) consumers.get(topic).receive(WAIT_MS);
        Objects.requireNonNull(message, () -> "no message arrived; " + failures);
        byte[] body = new byte[(int) message.getBodyLength()];
        message.readBytes(body);
        return new String(body, StandardCharsets.US_ASCII);
    }

    /** Sends a request to a topic, answers it on a temporary queue, and returns the answer. */
    private String request(String topic) throws JMSException {
        MessageConsumer server = session.createConsumer(session.createTopic(topic));
        Message request = session.createTextMessage("ping");
        request.setJMSReplyTo(session.createTemporaryQueue());
        session.createProducer(session.createTopic(topic)).send(request);
        TextMessage received = (TextMessage) server.receive(WAIT_MS);
        session.createProducer(received.getJMSReplyTo()).send(session.createTextMessage(received.getText() + "-pong"));
        return ((TextMessage) session.createConsumer(request.getJMSReplyTo()).receive(WAIT_MS)).getText();
    }
}
