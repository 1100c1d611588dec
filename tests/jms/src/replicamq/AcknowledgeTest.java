package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.IntStream;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.activemq.ActiveMQSession;
import org.apache.activemq.command.ActiveMQMessage;
import org.apache.activemq.command.MessageId;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** When a message is done with, and what becomes of one that is not. */
class AcknowledgeTest extends BrokerTest {
    /** The next messages of the queue, which a consumer of this mode received; the rest of them closes with its connection. */
    private List<Message> received(Connection connection, int mode, int count) throws JMSException {
        MessageConsumer consumer = connection.createSession(false, mode).createConsumer(queue);
        List<Message> messages = new ArrayList<>();
        while (messages.size() < count) {
            messages.add(receive(consumer));
        }
        return messages;
    }

    @ParameterizedTest
    @ValueSource(ints = {Session.AUTO_ACKNOWLEDGE, Session.DUPS_OK_ACKNOWLEDGE})
    void without_a_word(int mode) throws JMSException {
        send(queue, "1", "2", "3");
        Connection connection = connect();
        received(connection, mode, 2);
        connection.close();
        assertEquals(List.of("3"), waiting(queue));
    }

    @Test
    void many_at_a_time() throws JMSException {
        send(queue, IntStream.range(0, 100).mapToObj(Integer::toString).toArray(String[]::new));
        Connection connection = connect("jms.optimizeAcknowledge=true", "jms.prefetchPolicy.all=20");
        received(connection, Session.AUTO_ACKNOWLEDGE, 90);
        connection.close();
        assertEquals(IntStream.range(90, 100).mapToObj(Integer::toString).toList(), waiting(queue));
    }

    /** A client gives no number for what its listener failed at, and acknowledges it with the others. */
    @Test
    void of_a_topic_whose_listener_fails_now_and_then() throws Exception {
        Connection connection = connect("jms.prefetchPolicy.topicPrefetch=20",
                "jms.redeliveryPolicy.initialRedeliveryDelay=1", "jms.redeliveryPolicy.redeliveryDelay=1");
        Set<MessageId> came = ConcurrentHashMap.newKeySet();
        connection.createSession(false, Session.DUPS_OK_ACKNOWLEDGE).createConsumer(topic).setMessageListener(message -> {
            if (came.add(((ActiveMQMessage) message).getMessageId()) && came.size() % 5 == 0) {
                throw new IllegalStateException("only once");
            }
        });
        send(topic, IntStream.range(0, 300).mapToObj(Integer::toString).toArray(String[]::new));
        eventually("all came", () -> came.size() == 300);
    }

    /** Of a topic, that is a word for sixteen thousand messages. Nobody waits for it. */
    @ParameterizedTest
    @ValueSource(ints = {Session.AUTO_ACKNOWLEDGE, Session.DUPS_OK_ACKNOWLEDGE})
    @Tag("bulk")
    @Tag("long")
    void thousands_at_a_time(int mode) throws JMSException {
        Connection connection = connect("jms.optimizeAcknowledge=true", "jms.optimizeAcknowledgeTimeOut=0");
        List<MessageConsumer> consumers = new ArrayList<>();
        while (consumers.size() < 10) {
            consumers.add(connection.createSession(false, mode).createConsumer(topic));
        }
        String large = "x".repeat(1_000_000);
        for (int number = 0; number < 30; number++) {
            send(topic, large);
            for (MessageConsumer consumer : consumers) {
                assertEquals(large, text(consumer));
            }
        }
    }

    @Test
    void a_client_acknowledges_all_that_its_session_received() throws JMSException {
        send(queue, "1", "2", "3", "4");
        Connection connection = connect();
        List<Message> messages = received(connection, Session.CLIENT_ACKNOWLEDGE, 3);
        messages.get(0).acknowledge();
        connection.close();
        assertEquals(List.of("4"), waiting(queue));
    }

    @Test
    void from_wherever_it_received_it() throws JMSException {
        Connection connection = connect();
        Session session = connection.createSession(false, Session.CLIENT_ACKNOWLEDGE);
        Queue other = session.createQueue(name + ".other");
        send(queue, "1");
        send(other, "2");
        receive(session.createConsumer(queue));
        receive(session.createConsumer(other)).acknowledge();
        connection.close();
        assertEquals(List.of(), waiting(queue));
        assertEquals(List.of(), waiting(other));
    }

    @Test
    void or_one_alone() throws JMSException {
        send(queue, "1", "2", "3", "4");
        Connection connection = connect();
        List<Message> messages = received(connection, ActiveMQSession.INDIVIDUAL_ACKNOWLEDGE, 3);
        messages.get(1).acknowledge();
        connection.close();
        assertEquals(List.of("1", "3", "4"), waiting(queue));
    }

    @Test
    void what_was_not_acknowledged_comes_again_with_a_mark() throws JMSException {
        send(queue, "1", "2", "3");
        Connection connection = connect();
        received(connection, Session.CLIENT_ACKNOWLEDGE, 2);
        connection.close();

        MessageConsumer consumer = session().createConsumer(queue);
        for (String text : List.of("1", "2")) {
            Message again = receive(consumer);
            assertEquals(text, ((TextMessage) again).getText());
            assertTrue(again.getJMSRedelivered());
            assertEquals(2, again.getIntProperty("JMSXDeliveryCount"));
        }
        Message untouched = receive(consumer);
        assertFalse(untouched.getJMSRedelivered(), "it was prefetched, and nobody had it");
        assertEquals(1, untouched.getIntProperty("JMSXDeliveryCount"));
    }

    @Test
    void a_session_that_recovers_gets_them_again() throws JMSException {
        send(queue, "1", "2", "3");
        Session session = connect("jms.redeliveryPolicy.initialRedeliveryDelay=0").createSession(false, Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(queue);
        assertEquals(List.of("1", "2"), texts(consumer, 2));
        session.recover();
        Message again = receive(consumer);
        assertEquals("1", ((TextMessage) again).getText());
        assertTrue(again.getJMSRedelivered());
        assertEquals(List.of("2", "3"), texts(consumer, 2));
    }
}
