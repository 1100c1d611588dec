package replicamq.drill;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.transport.DefaultTransportListener;

/**
 * Clients on a {@code failover:} address without options: {@code DefaultClient ADDRESS}. A producer and a consumer keep a ledger, a second
 * producer sends asynchronously with a window, and one connection stays idle.
 *
 * <p>For each line on the standard input, it waits until all of them have made progress. It then prints the duration of the slowest
 * send in milliseconds and the number of interruptions of the idle connection, both since the previous line. The exit status
 * is 0 if nothing is lost and nobody is stuck.
 */
public final class DefaultClient {
    private static final int MORE = 20;
    private static final int WINDOW_BYTES = 65_536;
    /** Several windows' worth. */
    private static final int MORE_WITH_WINDOW = 200;
    /** Shorter than the minute that the client needs to detect a silent broker with ActiveMQ's inactivity duration. */
    private static final long PATIENCE_MS = 45_000;

    private final Book book = new Book();
    private final AtomicLong longestPauseNs = new AtomicLong();
    private final AtomicLong sentWithWindow = new AtomicLong();
    private final AtomicInteger interruptions = new AtomicInteger();

    private DefaultClient() {
    }

    public static void main(String[] arguments) throws Exception {
        System.exit(new DefaultClient().run(arguments[0]) ? 0 : 1);
    }

    private boolean run(String address) throws Exception {
        ActiveMQConnection idle = (ActiveMQConnection) new ActiveMQConnectionFactory(address).createConnection();
        idle.addTransportListener(new DefaultTransportListener() {
            @Override
            public void transportInterupted() {
                interruptions.incrementAndGet();
            }
        });
        idle.start();
        Worker consumer = Worker.at(address, "default consumer", Session.AUTO_ACKNOWLEDGE, this::consuming);
        List<Worker> producers = List.of(Worker.at(address, "default producer", Session.AUTO_ACKNOWLEDGE, this::producing), windowed(address));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            if (!book.awaitMore(MORE, PATIENCE_MS)) {
                System.out.println("the producer or the consumer is stuck");
                return false;
            }
            long wanted = sentWithWindow.get() + MORE_WITH_WINDOW;
            if (!await(() -> sentWithWindow.get() >= wanted && idle.getTransport().isConnected())) {
                System.out.println("the producer with a window or the idle connection is stuck");
                return false;
            }
            // A round trip: the idle connection has noticed whatever happened.
            Session session = idle.createSession(false, Session.AUTO_ACKNOWLEDGE);
            session.createProducer(null);
            session.close();
            System.out.printf("%d %d%n", longestPauseNs.getAndSet(0) / 1_000_000, interruptions.getAndSet(0));
        }
        boolean good = true;
        for (Worker producer : producers) {
            good &= producer.end();
        }
        book.awaitRest(PATIENCE_MS);
        good &= consumer.end();
        System.out.printf("defaults    %s%n", book);
        return good && book.isGood();
    }

    private static boolean await(BooleanSupplier condition) throws InterruptedException {
        for (long waitedMs = 0; !condition.getAsBoolean() && waitedMs < PATIENCE_MS; waitedMs += Drill.POLL_MS) {
            Thread.sleep(Drill.POLL_MS);
        }
        return condition.getAsBoolean();
    }

    private Worker.Step producing(Session session) throws JMSException {
        MessageProducer producer = session.createProducer(session.createQueue("drill.defaults"));
        int[] number = {0};
        return () -> {
            String text = "" + number[0]++;
            long began = System.nanoTime();
            producer.send(session.createTextMessage(text));
            longestPauseNs.accumulateAndGet(System.nanoTime() - began, Math::max);
            book.sent(text);
        };
    }

    private Worker.Step consuming(Session session) throws JMSException {
        MessageConsumer consumer = session.createConsumer(session.createQueue("drill.defaults"));
        return () -> {
            Message message = consumer.receive(Drill.POLL_MS);
            if (message != null) {
                book.received(message);
            }
        };
    }

    /** Its window is always full, so every failover loses acknowledgements. Nobody subscribes to its topic. */
    private Worker windowed(String address) throws JMSException {
        ActiveMQConnectionFactory factory = new ActiveMQConnectionFactory(address);
        factory.setUseAsyncSend(true);
        factory.setProducerWindowSize(WINDOW_BYTES);
        Connection connection = factory.createConnection();
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        MessageProducer producer = session.createProducer(session.createTopic("drill.window"));
        return new Worker("producer with a window", connection, () -> {
            producer.send(session.createTextMessage("x"));
            sentWithWindow.incrementAndGet();
        });
    }
}
