package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import javax.jms.DeliveryMode;
import javax.jms.JMSException;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.Session;
import org.apache.activemq.ActiveMQMessageConsumer;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Urgent messages overtake others: in a queue whose policy says so, and in what a consumer was given ahead. */
class PriorityTest extends BrokerTest {
    private static void sendSmallAndLarge(Session session, Queue queue) throws JMSException {
        MessageProducer producer = session.createProducer(queue);
        for (int priority : new int[] {1, 9, 4, 9, 1}) {
            producer.send(session.createTextMessage("" + priority), DeliveryMode.PERSISTENT, priority, 0);
        }
    }

    @Test
    void in_the_queue() throws JMSException {
        Session session = session(connect("jms.prefetchPolicy.all=1"));
        Queue urgentFirst = session.createQueue("urgent-first." + name);
        sendSmallAndLarge(session, urgentFirst);
        assertEquals(List.of("9", "9", "4", "1", "1"), texts(session.createConsumer(urgentFirst), 5));
    }

    @Test
    void in_the_client() throws Exception {
        Session session = session(connect("jms.messagePrioritySupported=true"));
        MessageConsumer consumer = session.createConsumer(queue);
        sendSmallAndLarge(session, queue);
        eventually("all are prefetched", () -> ((ActiveMQMessageConsumer) consumer).getMessageSize() == 5);
        assertEquals(List.of("9", "9", "4", "1", "1"), texts(consumer, 5));
    }

    /** ActiveMQ refuses such an acknowledgement, or in a transaction takes the message between for received. */
    @Test
    @Tag("replicamq")
    void what_it_did_not_hand_over_before_its_end_is_for_others() throws Exception {
        Session session = transacted(connect("jms.messagePrioritySupported=true"));
        MessageConsumer consumer = session.createConsumer(queue);
        sendSmallAndLarge(session(connect()), queue);
        eventually("all are prefetched", () -> ((ActiveMQMessageConsumer) consumer).getMessageSize() == 5);
        assertEquals(List.of("9", "9"), texts(consumer, 2));
        session.commit();
        session.close();
        assertEquals(List.of("1", "4", "1"), waiting(queue));
    }

    @Test
    void nowhere_unless_somebody_says_so() throws JMSException {
        Session session = session(connect("jms.messagePrioritySupported=false"));
        sendSmallAndLarge(session, queue);
        assertEquals(List.of("1", "9", "4", "9", "1"), texts(session.createConsumer(queue), 5));
    }
}
