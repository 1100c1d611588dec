package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.Set;
import java.util.stream.IntStream;
import javax.jms.Connection;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.Session;
import org.apache.activemq.ActiveMQSession;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.command.ActiveMQTopic;
import org.junit.jupiter.api.Test;

/** What the broker keeps for consumers that are away, and what it does not keep. */
class RetentionTest extends BrokerTest {
    @Test
    void a_wildcard_consumer_queue_collects_from_new_virtual_topics_while_its_consumer_is_away() throws Exception {
        String topics = "VirtualTopic." + name;
        Queue wildcard = new ActiveMQQueue("Consumer.a." + topics + ".>");
        Connection first = connect("jms.sendAcksAsync=false");
        MessageConsumer consumer = session(first).createConsumer(wildcard);
        send(new ActiveMQTopic(topics + ".orders"), "first order");
        assertEquals("first order", text(consumer));
        first.close();

        send(new ActiveMQTopic(topics + ".orders"), "order");
        send(new ActiveMQTopic(topics + ".refunds"), "refund");
        assertEquals(Set.of("order", "refund"), Set.copyOf(texts(session().createConsumer(wildcard), 2)));
    }

    private Session durableSession() throws Exception {
        Connection connection = open();
        connection.setClientID(name);
        connection.start();
        return connection.createSession(false, ActiveMQSession.INDIVIDUAL_ACKNOWLEDGE);
    }

    /** The topic may keep 100 KiB, and 400 KiB pass through it. */
    @Test
    void a_pending_message_does_not_hold_back_later_ones() throws Exception {
        ActiveMQTopic small = new ActiveMQTopic("small." + name);
        Session session = durableSession();
        session.createDurableSubscriber(small, "alarms", "kind = 'alarm'", false).close();
        MessageConsumer notes = session.createDurableSubscriber(small, "notes", "kind IN ('alarm', 'note')", false);
        Session sending = session();
        MessageProducer producer = sending.createProducer(small);
        List<String> later = IntStream.range(0, 100).mapToObj(number -> number % 2 == 0 ? "note" : "noise").toList();
        publish(sending, producer, "alarm");
        receive(notes);
        for (String kind : later) {
            publish(sending, producer, kind);
            if (kind.equals("note")) {
                receive(notes).acknowledge();
            }
        }
        MessageConsumer alarms = session.createDurableSubscriber(small, "alarms", "kind = 'alarm'", false);
        assertEquals("alarm", receive(alarms).getStringProperty("kind"));
    }

    private static void publish(Session session, MessageProducer producer, String kind) throws Exception {
        Message message = session.createTextMessage("x".repeat(4096));
        message.setStringProperty("kind", kind);
        producer.send(message);
    }
}
