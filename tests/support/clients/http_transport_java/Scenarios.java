import java.io.BufferedReader;
import java.io.FileInputStream;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.lang.reflect.InvocationTargetException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import javax.jms.*;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.command.ActiveMQMessage;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.command.ActiveMQTopic;
import org.apache.activemq.command.ConsumerInfo;
import org.apache.activemq.command.ProducerInfo;
import org.apache.activemq.command.XATransactionId;

/**
 * Reads lines of the form {@code SCENARIO URL NAME [ARGUMENT...]}, and answers each with {@code ok RESULT} or
 * {@code failed EXCEPTION}. A scenario is a public method, and NAME is its destination.
 */
public final class Scenarios {
    private static final long WAIT_MS = 60_000;
    private static final String AWKWARD = " <a b=\"&amp;\">]]>\0\u0001\r\n\t\u0085ü中😀 ";

    private static Scenarios ledger;
    private static MessageConsumer subscriber;

    private final String url;
    private final String name;
    private final String[] arguments;
    private final Queue queue;
    private final List<Connection> connections = new ArrayList<>();

    private final AtomicInteger confirmed = new AtomicInteger();
    private final Set<Integer> received = ConcurrentHashMap.newKeySet();
    private final CompletableFuture<Void> produced = new CompletableFuture<>();
    private volatile boolean isStopping;

    private Scenarios(String[] words) {
        url = words[1];
        name = words[2];
        arguments = Arrays.copyOfRange(words, 3, words.length);
        queue = new ActiveMQQueue(name);
    }

    public static void main(String[] unused) throws Exception {
        TunnelTransport.register();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            Scenarios scenario = new Scenarios(words);
            String answer;
            try {
                answer = "ok " + Scenarios.class.getMethod(words[0]).invoke(scenario);
            } catch (InvocationTargetException error) {
                error.getCause().printStackTrace();
                answer = "failed " + error.getCause();
            }
            if (scenario != ledger) {
                scenario.close();
            }
            System.out.println("= " + answer.replace('\n', ' '));
        }
        System.exit(0);
    }

    private void close() {
        for (Connection connection : connections) {
            try {
                connection.close();
            } catch (JMSException error) {
                error.printStackTrace();
            }
        }
    }

    private ActiveMQConnection connect() throws JMSException {
        Connection connection = new ActiveMQConnectionFactory(url).createConnection();
        connections.add(connection);
        connection.start();
        return (ActiveMQConnection) connection;
    }

    private Session session() throws JMSException {
        return connect().createSession(false, Session.AUTO_ACKNOWLEDGE);
    }

    private static void same(Object expected, Object actual) {
        if (!Objects.deepEquals(expected, actual)) {
            throw new AssertionError(String.format("expected %.200s, got %.200s", expected, actual));
        }
    }

    private static Message next(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(WAIT_MS), "no message arrived");
    }

    private static String text(MessageConsumer consumer) throws JMSException {
        return ((TextMessage) next(consumer)).getText();
    }

    private static byte[] random(int count) {
        byte[] bytes = new byte[count];
        new Random(count).nextBytes(bytes);
        return bytes;
    }

    /** Trusts the authority in the folder NAME, and presents the client certificate in it. */
    public void trust() throws Exception {
        char[] password = "secret".toCharArray();
        KeyStore own = KeyStore.getInstance("PKCS12");
        KeyStore trusted = KeyStore.getInstance("PKCS12");
        try (InputStream key = new FileInputStream(name + "/orders.p12");
                InputStream authority = new FileInputStream(name + "/ca.pem")) {
            own.load(key, password);
            trusted.load(null, null);
            trusted.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(authority));
        }
        KeyManagerFactory keys = KeyManagerFactory.getInstance("SunX509");
        keys.init(own, password);
        TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(trusted);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        SSLContext.setDefault(context);
    }

    /** Subscribes to the topic NAME, on a connection that stays open until the JVM ends. */
    public void subscribe() throws JMSException {
        subscriber = session().createConsumer(new ActiveMQTopic(name));
        connections.clear();
    }

    /** Returns the body of the latest subscriber's next message. */
    public String take() throws JMSException {
        BytesMessage message = (BytesMessage) next(subscriber);
        byte[] body = new byte[(int) message.getBodyLength()];
        message.readBytes(body);
        return new String(body, StandardCharsets.US_ASCII);
    }

    /** Sends every type of message, and receives it on the URL in the first argument if there is one. */
    public void messages() throws Exception {
        Session session = session();
        MessageProducer producer = session.createProducer(queue);
        // The client itself garbles NUL and emoji in a property.
        Map<String, Object> properties =
                Map.of("text", "<ü>\r\u0001", "long", -1L, "flag", true, "list", new ArrayList<>(List.of(1)));
        TextMessage text = session.createTextMessage(AWKWARD);
        for (Map.Entry<String, Object> property : properties.entrySet()) {
            text.setObjectProperty(property.getKey(), property.getValue());
        }
        text.setJMSCorrelationID(AWKWARD);
        text.setJMSType("type");
        text.setJMSReplyTo(queue);
        text.setStringProperty("JMSXGroupID", "group");
        producer.send(text, DeliveryMode.PERSISTENT, 4, 3_600_000);
        BytesMessage bytes = session.createBytesMessage();
        bytes.writeBytes(random(1_500_000));
        MapMessage map = session.createMapMessage();
        map.setDouble("number", 1.5);
        StreamMessage stream = session.createStreamMessage();
        stream.writeString(AWKWARD);
        String repetitive = "x".repeat(300_000);
        for (Message message : List.of(
                bytes, map, stream, session.createObjectMessage("object"), session.createTextMessage(repetitive))) {
            producer.send(message);
        }
        producer.send(session.createMessage(), DeliveryMode.NON_PERSISTENT, 4, 0);

        Scenarios reader = new Scenarios(new String[] {"", arguments.length > 0 ? arguments[0] : url, name});
        MessageConsumer consumer = reader.session().createConsumer(queue);
        connections.addAll(reader.connections);
        TextMessage first = (TextMessage) next(consumer);
        same(AWKWARD, first.getText());
        for (String key : List.of("text", "long", "flag", "list", "JMSXGroupID")) {
            same(text.getObjectProperty(key), first.getObjectProperty(key));
        }
        same(headers(text), headers(first));
        byte[] body = new byte[1_500_000];
        BytesMessage second = (BytesMessage) next(consumer);
        for (int at = 0; at < body.length; at++) {
            body[at] = second.readByte();
        }
        same(random(body.length), body);
        same(1.5, ((MapMessage) next(consumer)).getDouble("number"));
        same(AWKWARD, ((StreamMessage) next(consumer)).readString());
        same("object", ((ObjectMessage) next(consumer)).getObject());
        same(repetitive, text(consumer));
        same(DeliveryMode.NON_PERSISTENT, next(consumer).getJMSDeliveryMode());
    }

    private static List<Object> headers(Message one) throws JMSException {
        return List.of(one.getJMSMessageID(), one.getJMSCorrelationID(), one.getJMSType(), one.getJMSReplyTo(),
                one.getJMSDestination(), one.getJMSPriority(), one.getJMSExpiration(), one.getJMSTimestamp());
    }

    /** Commits and rolls back, until the message becomes a dead letter. */
    public void transactions() throws Exception {
        ActiveMQConnection connection = connect();
        connection.getRedeliveryPolicy().setMaximumRedeliveries(1);
        connection.getRedeliveryPolicy().setInitialRedeliveryDelay(0);
        Session session = connection.createSession(true, Session.SESSION_TRANSACTED);
        MessageProducer producer = session.createProducer(queue);
        producer.send(session.createTextMessage("rolled back"));
        session.rollback();
        TextMessage message = session.createTextMessage("committed");
        producer.send(message);
        session.commit();
        MessageConsumer consumer = session.createConsumer(queue);
        same("committed", text(consumer));
        session.rollback();
        same(true, next(consumer).getJMSRedelivered());
        session.rollback();
        String selector = "JMSMessageID = '" + message.getJMSMessageID() + "'";
        Message dead = next(session.createConsumer(new ActiveMQQueue("ActiveMQ.DLQ"), selector));
        same(true, dead.getStringProperty("dlqDeliveryFailureCause").contains("redelivery policy"));
        session.commit();
    }

    /** The responder learns of the temporary destinations from advisories. */
    public void requests() throws Exception {
        Session client = session();
        Session server = session();
        MessageConsumer requests = server.createConsumer(queue);
        for (Destination replyTo : List.of(client.createTemporaryQueue(), client.createTemporaryTopic())) {
            MessageConsumer replies = client.createConsumer(replyTo);
            Message request = client.createMessage();
            request.setJMSReplyTo(replyTo);
            client.createProducer(queue).send(request);
            Destination asked = next(requests).getJMSReplyTo();
            server.createProducer(asked).send(server.createTextMessage("reply"));
            same("reply", text(replies));
            replies.close();
            if (replyTo instanceof TemporaryQueue temporary) {
                temporary.delete();
            }
        }
    }

    /** A durable subscription, a browser, a selector, a consumer without prefetch and a producer with a window. */
    public void subscriptions() throws Exception {
        Connection connection = new ActiveMQConnectionFactory(url).createConnection();
        connections.add(connection);
        connection.setClientID(name);
        ((ActiveMQConnection) connection).setProducerWindowSize(1);
        connection.start();
        Session session = connection.createSession(false, Session.CLIENT_ACKNOWLEDGE);
        Topic topic = new ActiveMQTopic(name);
        session.createDurableSubscriber(topic, "durable").close();
        session.createProducer(topic).send(session.createTextMessage("kept"));
        MessageConsumer durable = session.createDurableSubscriber(topic, "durable");
        TextMessage kept = (TextMessage) next(durable);
        same("kept", kept.getText());
        kept.acknowledge();
        durable.close();
        session.unsubscribe("durable");

        MessageProducer producer = session.createProducer(queue);
        for (int number = 0; number < 3; number++) {
            Message message = session.createTextMessage("number " + number);
            message.setIntProperty("n", number);
            producer.send(message, number < 2 ? DeliveryMode.NON_PERSISTENT : DeliveryMode.PERSISTENT, 4, 0);
        }
        same(3, Collections.list((java.util.Enumeration<?>) session.createBrowser(queue).getEnumeration()).size());
        MessageConsumer pulling = session.createConsumer(new ActiveMQQueue(name + "?consumer.prefetchSize=0"), "n > 1");
        same("number 2", text(pulling));
        same(null, pulling.receiveNoWait());
    }

    public void advisories() throws Exception {
        Session session = session();
        MessageConsumer consumers = session.createConsumer(new ActiveMQTopic("ActiveMQ.Advisory.Consumer.Queue." + name));
        MessageConsumer producers = session.createConsumer(new ActiveMQTopic("ActiveMQ.Advisory.Producer.Queue." + name));
        MessageConsumer logins = session.createConsumer(new ActiveMQTopic("ActiveMQ.Advisory.Connection"));
        session.createConsumer(queue, "a < 1").close();
        session.createProducer(queue);
        same("a < 1", ((ConsumerInfo) ((ActiveMQMessage) next(consumers)).getDataStructure()).getSelector());
        same("RemoveInfo", ((ActiveMQMessage) next(consumers)).getDataStructure().getClass().getSimpleName());
        same(queue, ((ProducerInfo) ((ActiveMQMessage) next(producers)).getDataStructure()).getDestination());
        same("ConnectionInfo", ((ActiveMQMessage) next(logins)).getDataStructure().getClass().getSimpleName());
    }

    /** Prepares a branch, and recovers and commits it on another connection. Returns an unknown branch's error code. */
    public int xa() throws Exception {
        XATransactionId xid = new XATransactionId();
        xid.setFormatId(7);
        xid.setGlobalTransactionId(name.getBytes());
        xid.setBranchQualifier(xid.getGlobalTransactionId());
        XAConnection first = new ActiveMQXAConnectionFactory(url).createXAConnection();
        connections.add(first);
        XASession session = first.createXASession();
        session.getXAResource().start(xid, XAResource.TMNOFLAGS);
        session.createProducer(queue).send(session.createTextMessage("prepared"));
        session.getXAResource().end(xid, XAResource.TMSUCCESS);
        same(XAResource.XA_OK, session.getXAResource().prepare(xid));
        first.close();
        XAConnection second = new ActiveMQXAConnectionFactory(url).createXAConnection();
        connections.add(second);
        XAResource resource = second.createXASession().getXAResource();
        Xid[] prepared = resource.recover(XAResource.TMSTARTRSCAN);
        same(true, Arrays.asList(prepared).contains(xid));
        resource.commit(xid, false);
        same("prepared", text(session().createConsumer(queue)));
        XATransactionId unknown = new XATransactionId();
        unknown.setGlobalTransactionId(new byte[] {1});
        unknown.setBranchQualifier(new byte[] {2});
        try {
            resource.prepare(unknown);
            return 0;
        } catch (XAException error) {
            return error.errorCode;
        }
    }

    /** Returns the exception for a client id that is in use. */
    public String duplicate() throws Exception {
        for (int round = 0; round < 2; round++) {
            connections.add(new ActiveMQConnectionFactory(url).createConnection());
        }
        connections.get(0).setClientID(name);
        try {
            connections.get(1).setClientID(name);
            return "accepted";
        } catch (JMSException error) {
            return error.toString();
        }
    }

    /** Sends a message of the given size, and returns the exception. The connection must still work afterwards. */
    public String send() throws Exception {
        Session session = session();
        BytesMessage message = session.createBytesMessage();
        int size = Integer.parseInt(arguments[0]);
        message.writeBytes(arguments.length > 1 ? new byte[size] : random(size));
        try {
            session.createProducer(queue).send(message);
            return "sent";
        } catch (JMSException error) {
            session.createTemporaryQueue();
            return error.toString();
        }
    }

    /** Sends and receives numbered messages until {@code finishLedger}. Every tenth is large. */
    public void startLedger() throws Exception {
        ledger = this;
        session().createConsumer(queue).setMessageListener(message -> {
            try {
                received.add(message.getIntProperty("number"));
            } catch (JMSException error) {
                produced.completeExceptionally(error);
            }
        });
        Session session = session();
        MessageProducer producer = session.createProducer(queue);
        new Thread(() -> {
            try {
                while (!isStopping) {
                    Message message = session.createTextMessage("x".repeat(confirmed.get() % 10 == 0 ? 100_000 : 10));
                    message.setIntProperty("number", confirmed.get());
                    producer.send(message);
                    confirmed.incrementAndGet();
                }
                produced.complete(null);
            } catch (JMSException error) {
                produced.completeExceptionally(error);
            }
        }).start();
    }

    public int confirmed() {
        if (ledger.produced.isDone()) {
            ledger.produced.join();
        }
        return ledger.confirmed.get();
    }

    /** Returns the number of confirmed messages that have not arrived. */
    public int finishLedger() throws Exception {
        ledger.isStopping = true;
        ledger.produced.get(WAIT_MS, TimeUnit.MILLISECONDS);
        for (long waited = 0; ledger.received.size() < ledger.confirmed.get() && waited < WAIT_MS; waited += 20) {
            Thread.sleep(20);
        }
        ledger.close();
        return ledger.confirmed.get() - ledger.received.size();
    }

    /** Returns messages per second from a producer to a consumer. The arguments are count, size and persistence. */
    public long throughput() throws Exception {
        int count = Integer.parseInt(arguments[0]);
        byte[] body = random(Integer.parseInt(arguments[1]));
        CountDownLatch missing = new CountDownLatch(count);
        session().createConsumer(queue).setMessageListener(message -> missing.countDown());
        Session session = session();
        MessageProducer producer = session.createProducer(queue);
        producer.setDeliveryMode(Boolean.parseBoolean(arguments[2]) ? DeliveryMode.PERSISTENT : DeliveryMode.NON_PERSISTENT);
        long start = System.nanoTime();
        for (int number = 0; number < count; number++) {
            BytesMessage message = session.createBytesMessage();
            message.writeBytes(body);
            producer.send(message);
        }
        same(true, missing.await(WAIT_MS, TimeUnit.MILLISECONDS));
        return count * 1_000_000_000L / (System.nanoTime() - start);
    }
}
