package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import javax.jms.BytesMessage;
import javax.jms.Connection;
import javax.jms.InvalidClientIDException;
import javax.jms.JMSException;
import javax.jms.JMSSecurityException;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.ResourceAllocationException;
import javax.jms.Session;
import javax.jms.TextMessage;
import javax.jms.TransactionRolledBackException;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A program is told what is wrong by the exception that JMS has for it. */
class RefusalTest extends BrokerTest {
    @Test
    void a_client_id_that_another_has() throws JMSException {
        ActiveMQConnection first = open();
        first.setClientID(name);
        ActiveMQConnection second = open();
        JMSException refusal = assertThrows(InvalidClientIDException.class, () -> second.setClientID(name));
        assertTrue(refusal.getMessage().contains(name), refusal.getMessage());

        first.close();
        open().setClientID(name);
    }

    @Test
    void a_password_that_is_wrong() throws JMSException {
        ActiveMQConnection guess = keep(as("shop", "guess"));
        JMSException refusal = assertThrows(JMSSecurityException.class, guess::start);
        assertTrue(refusal.getMessage().contains("shop"), refusal.getMessage());
        keep(as("shop", "secret")).start();
    }

    private static ActiveMQConnection as(String user, String password) throws JMSException {
        return (ActiveMQConnection) new ActiveMQConnectionFactory(user, password, BROKER).createConnection();
    }

    /** The producer waits for a while before it is refused: somebody might make room. */
    @Test
    void a_queue_without_room() throws JMSException {
        Session session = session();
        Queue small = session.createQueue("small." + name);
        MessageProducer producer = session.createProducer(small);
        TextMessage message = session.createTextMessage("x".repeat(10_000));
        int sent = 0;
        JMSException refusal = null;
        while (refusal == null) {
            try {
                producer.send(message);
                sent++;
            } catch (ResourceAllocationException exception) {
                refusal = exception;
            }
        }
        assertTrue(refusal.getMessage().contains(small.getQueueName()), refusal.getMessage());
        texts(session.createConsumer(small), sent);
        producer.send(message);
    }

    /** Whoever waits for no answer has a listener for it. */
    @Test
    void what_was_sent_without_waiting() throws Exception {
        Connection connection = connect("jms.useAsyncSend=true");
        CompletableFuture<JMSException> refusal = new CompletableFuture<>();
        connection.setExceptionListener(refusal::complete);
        Session session = session(connection);
        MessageProducer producer = session.createProducer(session.createQueue("small." + name));
        BytesMessage message = session.createBytesMessage();
        message.writeBytes(new byte[60_000]);
        for (int number = 0; number < 3; number++) {
            producer.send(message);
        }
        assertInstanceOf(ResourceAllocationException.class, refusal.get(PATIENCE_MS, TimeUnit.MILLISECONDS));
        send(session, queue, "and on it goes");
        assertEquals("and on it goes", text(session.createConsumer(queue)));
    }

    private static BytesMessage large(Session session) throws JMSException {
        BytesMessage large = session.createBytesMessage();
        large.writeBytes(new byte[129 * 1024 * 1024]);
        return large;
    }

    @ParameterizedTest
    @ValueSource(strings = {"BROKER", "failover:(BROKER)"})
    @Tag("bulk")
    @Tag("long")
    void a_message_that_is_too_large(String address) throws JMSException {
        Session session = session(connectTo(address.replace("BROKER", BROKER)));
        MessageProducer producer = session.createProducer(queue);
        BytesMessage large = large(session);
        assertThrows(JMSException.class, () -> producer.send(large));
        producer.send(session.createTextMessage("and on it goes"));
        assertEquals(List.of("and on it goes"), waiting(queue));
    }

    /** ActiveMQ's client breaks off by itself where it knows what the broker takes, and with failover: tries again for ever. */
    @ParameterizedTest
    @ValueSource(strings = {"BROKER", "failover:(BROKER)"})
    @Tag("replicamq")
    @Tag("bulk")
    void a_transaction_with_a_message_that_is_too_large(String address) throws JMSException {
        Connection connection = connectTo(address.replace("BROKER", BROKER));
        connection.setExceptionListener(refusal -> { });
        Session session = transacted(connection);
        MessageProducer producer = session.createProducer(queue);
        producer.send(session.createTextMessage("1"));
        producer.send(large(session));
        producer.send(session.createTextMessage("2"));
        JMSException refusal = assertThrows(TransactionRolledBackException.class, session::commit);
        assertTrue(refusal.getMessage().contains("frame_bytes_max"), refusal.getMessage());
        producer.send(session.createTextMessage("and on it goes"));
        session.commit();
        assertEquals(List.of("and on it goes"), waiting(queue));
    }

    @Test
    void a_queue_in_use_is_not_deleted() throws JMSException {
        send(queue, "1");
        ActiveMQConnection connection = connect();
        Connection another = connect();
        MessageConsumer consumer = session(another).createConsumer(queue);
        assertThrows(JMSException.class, () -> connection.destroyDestination(queue));
        assertEquals("1", text(consumer));
        another.close();
        send(queue, "2");
        connection.destroyDestination(queue);
        assertEquals(List.of(), waiting(queue));
    }
}
