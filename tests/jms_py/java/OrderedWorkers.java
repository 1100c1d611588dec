import jakarta.jms.BytesMessage;
import jakarta.jms.Connection;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageListener;
import jakarta.jms.Session;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.command.XATransactionId;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.springframework.jms.listener.DefaultMessageListenerContainer;

/**
 * JMS workers for test_ordered_groups.py. Each input line is a command, which is answered with {@code reply} and a result.
 * Each attempt to process an event prints a line that begins with {@code attempt}.
 */
public final class OrderedWorkers {
    private static final double FAILURE_RATE = 0.05;
    private static final int WORK_NANOS = 2_000_000, POLL_MS = 100, BATCH = 7;
    /** Qpid's value of {@code JMS_AMQP_ACK_TYPE} for a failed delivery. */
    private static final int MODIFIED_FAILED = 4;

    private final String name;
    private final String kind;
    private final Random random;
    private volatile boolean isRunning = true;
    private volatile String end = "running";
    private AutoCloseable stopper;

    private OrderedWorkers(String name, String kind) {
        this.name = name;
        this.kind = kind;
        random = new Random(name.hashCode() ^ Long.getLong("seed"));
    }

    public static void main(String[] arguments) {
        Map<String, OrderedWorkers> workers = new HashMap<>();
        for (Scanner input = new Scanner(System.in); input.hasNextLine();) {
            List<String> words = List.of(input.nextLine().split(" "));
            String subject = words.get(1), result = "ok";
            try {
                switch (words.get(0)) {
                    case "start" -> {
                        workers.put(subject, new OrderedWorkers(subject, words.get(2)));
                        workers.get(subject).start(words.get(3), words.get(4));
                    }
                    case "stop" -> workers.get(subject).stop();
                    case "state" -> result = workers.get(subject).end;
                    case "send" -> send(subject, words.get(2), words.subList(3, words.size()));
                    case "prepare" -> result = prepare(subject, words.get(2));
                    default -> complete(subject, words.get(0).equals("commit"));
                }
            } catch (Exception exception) {
                result = exception.toString().replace('\n', ' ');
            }
            System.out.println("reply " + result);
        }
        System.exit(0);
    }

    private void start(String url, String queue) throws JMSException {
        ConnectionFactory factory = kind.equals("qpid") ? new JmsConnectionFactory(url) : new ActiveMQConnectionFactory(url);
        if (kind.startsWith("spring")) {
            startContainer(factory, queue);
            return;
        }
        Connection connection = factory.createConnection();
        stopper = connection;
        Session session = connection.createSession(kind.equals("rollback"), switch (kind) {
            case "qpid", "batch" -> Session.CLIENT_ACKNOWLEDGE;
            case "dups-ok" -> Session.DUPS_OK_ACKNOWLEDGE;
            default -> Session.AUTO_ACKNOWLEDGE;
        });
        MessageConsumer consumer = session.createConsumer(session.createQueue(queue));
        if (kind.equals("listener")) {
            consumer.setMessageListener(message -> processOrThrow(message, false));
            stopper = () -> {
                connection.stop();
                connection.close();
            };
        } else {
            Thread thread = new Thread(() -> receive(session, consumer));
            thread.start();
            stopper = () -> {
                thread.join();
                connection.close();
            };
        }
        connection.start();
    }

    private void startContainer(ConnectionFactory factory, String queue) {
        boolean isTransacted = kind.equals("spring-transacted");
        var container = new DefaultMessageListenerContainer();
        container.setConnectionFactory(factory);
        container.setDestinationName(queue);
        container.setSessionTransacted(isTransacted);
        // The plain container would otherwise discard the message that it acknowledges while it stops.
        container.setAcceptMessagesWhileStopping(!isTransacted);
        container.setErrorHandler(error -> { });
        container.setMessageListener((MessageListener) message -> processOrThrow(message, !isTransacted));
        container.afterPropertiesSet();
        container.start();
        stopper = container::shutdown;
    }

    private void stop() throws Exception {
        if (isRunning) {
            isRunning = false;
            stopper.close();
        }
    }

    private void receive(Session session, MessageConsumer consumer) {
        try {
            while (isRunning) {
                Message message = kind.equals("no-wait") ? consumer.receiveNoWait() : consumer.receive(POLL_MS);
                if (message == null) {
                    LockSupport.parkNanos(WORK_NANOS);
                } else {
                    handle(session, consumer, message);
                }
            }
        } catch (JMSException exception) {
            end = exception.toString();
        }
    }

    private void handle(Session session, MessageConsumer consumer, Message message) throws JMSException {
        switch (kind) {
            case "rollback" -> {
                if (process(message, false, true)) {
                    session.commit();
                } else {
                    session.rollback();
                }
            }
            case "qpid" -> {
                if (!process(message, false, true)) {
                    message.setIntProperty("JMS_AMQP_ACK_TYPE", MODIFIED_FAILED);
                }
                try {
                    message.acknowledge();
                } catch (JMSException lostConnection) {
                    session.recover();
                }
            }
            case "batch" -> {
                Message next = message;
                for (int count = 1; next != null; next = count++ < BATCH ? consumer.receiveNoWait() : null) {
                    process(next, false, false);
                }
                message.acknowledge();
            }
            default -> process(message, true, false);
        }
    }

    private void processOrThrow(Message message, boolean acknowledgesFirst) {
        try {
            if (!process(message, acknowledgesFirst, !acknowledgesFirst)) {
                throw new IllegalStateException("the work failed");
            }
        } catch (JMSException exception) {
            throw new IllegalStateException(exception);
        }
    }

    private boolean process(Message message, boolean acknowledgesFirst, boolean mayFail) throws JMSException {
        long began = System.nanoTime();
        String event = text(message);
        LockSupport.parkNanos(kind.equals("batch") ? 0 : WORK_NANOS);
        boolean succeeded = !mayFail || random.nextDouble() >= FAILURE_RATE;
        String times = began + " " + System.nanoTime();
        System.out.println("attempt " + name + " " + event + " " + times + " " + succeeded + " " + acknowledgesFirst);
        return succeeded;
    }

    private static String text(Message message) throws JMSException {
        if (message instanceof BytesMessage) {
            return new String(message.getBody(byte[].class), StandardCharsets.UTF_8);
        }
        return message.getBody(String.class);
    }

    private static void send(String url, String queue, List<String> events) throws JMSException {
        try (Connection connection = new ActiveMQConnectionFactory(url).createConnection()) {
            Session session = connection.createSession(true, 0);
            var producer = session.createProducer(session.createQueue(queue));
            for (String event : events) {
                Message message = session.createTextMessage(event);
                message.setStringProperty("JMSXGroupID", event.split(":")[0]);
                producer.send(message);
            }
            session.commit();
        }
    }

    /** Receives one event in an XA branch, and leaves the branch prepared. */
    private static String prepare(String url, String queue) throws Exception {
        var xid = new XATransactionId();
        xid.setGlobalTransactionId(queue.getBytes(StandardCharsets.UTF_8));
        xid.setBranchQualifier(new byte[] {1});
        try (var connection = new ActiveMQXAConnectionFactory(url).createXAConnection()) {
            connection.start();
            var session = connection.createXASession();
            XAResource resource = session.getXAResource();
            resource.start(xid, XAResource.TMNOFLAGS);
            String event = text(session.createConsumer(session.createQueue(queue)).receive(60_000));
            resource.end(xid, XAResource.TMSUCCESS);
            resource.prepare(xid);
            return event;
        }
    }

    private static void complete(String url, boolean commits) throws Exception {
        try (var connection = new ActiveMQXAConnectionFactory(url).createXAConnection()) {
            XAResource resource = connection.createXASession().getXAResource();
            for (Xid xid : resource.recover(XAResource.TMSTARTRSCAN)) {
                if (commits) {
                    resource.commit(xid, false);
                } else {
                    resource.rollback(xid);
                }
            }
        }
    }
}
