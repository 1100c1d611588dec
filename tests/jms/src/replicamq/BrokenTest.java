package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.TextMessage;
import javax.jms.TransactionRolledBackException;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.transport.DefaultTransportListener;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Connections that break, and what the client's failover transport makes of it. */
class BrokenTest extends BrokerTest {
    /** Each side shows three signs of life in the first of these times, or is given up. The other is for the handshake, too. */
    private static final String IMPATIENT = "?wireFormat.maxInactivityDuration=1500&wireFormat.maxInactivityDurationInitalDelay=3000";
    /** What a sign of life takes on the wire. */
    private static final int KEEP_ALIVE_BYTES = 11;

    private Relay relay;

    @BeforeEach
    void open_the_relay() throws IOException {
        relay = new Relay();
    }

    /** After the connections that go through it: they want to say that they end. */
    @AfterEach
    void close_the_relay() throws Exception {
        closeConnections();
        relay.close();
    }

    private Connection failover() throws JMSException {
        return connectTo("failover:(" + relay.address() + ")?initialReconnectDelay=1&useExponentialBackOff=false");
    }

    @Test
    void an_idle_connection_is_kept_alive() throws Exception {
        Connection connection = connectTo(relay.address() + IMPATIENT);
        Session session = session(connection);
        long before = relay.fromBroker();
        eventually("the broker has said seven times that it is there", () -> relay.fromBroker() >= before + 7 * KEEP_ALIVE_BYTES);
        send(session, queue, "1");
        assertEquals(List.of("1"), waiting(queue));
    }

    @Test
    void a_client_that_falls_silent_is_given_up() throws Exception {
        send(queue, "1");
        ActiveMQConnection connection = connectTo(relay.address() + IMPATIENT);
        connection.setExceptionListener(exception -> { });
        // Heard once the client has cleaned up: to close it before that fails.
        AtomicBoolean gone = new AtomicBoolean();
        connection.addTransportListener(new DefaultTransportListener() {
            @Override
            public void onException(IOException exception) {
                gone.set(true);
            }
        });
        text(transacted(connection).createConsumer(queue));
        relay.silence();
        Message message = receive(session().createConsumer(queue));
        assertTrue(message.getJMSRedelivered());
        relay.cut();
        eventually("the client knows that its connection is gone", gone::get);
    }

    /** The client sends again what was not answered, and the broker knows what it has. */
    @Test
    void each_message_is_there_once_however_often_the_connection_breaks() throws Exception {
        Session session = session(failover());
        MessageProducer producer = session.createProducer(queue);
        List<String> sent = new ArrayList<>();
        for (int number = 0; number < 50; number++) {
            if (number % 10 == 5) {
                relay.cut();
            }
            sent.add("" + number);
            producer.send(session.createTextMessage("" + number));
        }
        assertEquals(sent, waiting(queue));
    }

    @Test
    void a_consumer_goes_on() throws Exception {
        Session session = failover().createSession(false, Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(queue);
        send(queue, "1", "2");
        receive(consumer).acknowledge();
        assertEquals("2", text(consumer));
        // acknowledge() does not wait for the broker, but a later request on the same connection does.
        session.createTemporaryQueue();
        relay.cut();
        Message again = receive(consumer);
        assertEquals("2", ((TextMessage) again).getText());
        assertTrue(again.getJMSRedelivered());
        again.acknowledge();
        send(queue, "3");
        assertEquals("3", text(consumer));
    }

    @Test
    void a_transaction_is_whole_or_not_at_all() throws Exception {
        send(queue, "1");
        Session session = transacted(failover());
        Queue answers = session.createQueue(name + ".answers");
        MessageConsumer consumer = session.createConsumer(queue);
        assertEquals("1", text(consumer));
        send(session, answers, "an answer");
        relay.cut();
        try {
            session.commit();
        } catch (TransactionRolledBackException again) {
            assertEquals("1", text(consumer));
            send(session, answers, "an answer");
            session.commit();
        }
        assertEquals(List.of("an answer"), waiting(answers));
        assertEquals(List.of(), waiting(queue));
    }
}
