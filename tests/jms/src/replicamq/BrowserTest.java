package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.util.List;
import java.util.stream.IntStream;
import javax.jms.DeliveryMode;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import org.junit.jupiter.api.Test;

/** A browser sees what is in a queue, and takes nothing. */
class BrowserTest extends BrokerTest {
    @Test
    void it_ends_where_the_queue_ends() throws JMSException {
        assertFalse(session().createBrowser(queue).getEnumeration().hasMoreElements());
        List<String> sent = IntStream.range(0, 300).mapToObj(Integer::toString).toList();
        send(queue, sent.toArray(String[]::new));
        assertEquals(sent, waiting(queue));
        assertEquals(sent, waiting(queue), "nothing was taken");
    }

    @Test
    void it_may_see_a_few_at_a_time() throws JMSException {
        List<String> sent = IntStream.range(0, 100).mapToObj(Integer::toString).toList();
        send(queue, sent.toArray(String[]::new));
        Session session = session(connect("jms.prefetchPolicy.queueBrowserPrefetch=7"));
        assertEquals(100, all(session.createBrowser(queue).getEnumeration()).size());
        assertEquals(sent, waiting(queue));
    }

    @Test
    void it_may_have_a_selector() throws JMSException {
        Session session = session();
        MessageProducer producer = session.createProducer(queue);
        for (int number = 0; number < 10; number++) {
            Message message = session.createMessage();
            message.setIntProperty("number", number);
            producer.send(message);
        }
        List<?> found = all(session.createBrowser(queue, "number > 7").getEnumeration());
        assertEquals(2, found.size());
        assertEquals(8, ((Message) found.get(0)).getIntProperty("number"));
    }

    @Test
    void it_sees_what_a_consumer_has_and_did_not_acknowledge() throws Exception {
        send(queue, "1", "2", "3");
        Session session = connect().createSession(false, Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(queue);
        receive(consumer);
        Message second = receive(consumer);
        assertEquals(List.of("1", "2", "3"), waiting(queue));
        second.acknowledge();
        eventually("two are gone", () -> waiting(queue).equals(List.of("3")));
    }

    @Test
    void it_sees_prefetched_non_persistent_messages() throws JMSException {
        Session session = connect("jms.alwaysSyncSend=true").createSession(false, Session.CLIENT_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(queue);
        MessageProducer producer = session.createProducer(queue);
        producer.setDeliveryMode(DeliveryMode.NON_PERSISTENT);
        List<String> sent = List.of("1", "2", "3", "4");
        for (String text : sent) {
            producer.send(session.createTextMessage(text));
        }
        assertEquals(sent, texts(consumer, 4));
        assertEquals(sent, waiting(queue));
    }

    @Test
    void it_sees_what_its_session_has_just_sent_asynchronously() throws JMSException {
        Session session = session(connect("jms.useAsyncSend=true"));
        for (int round = 1; round <= 5; round++) {
            send(session, queue, "1", "2", "3", "4");
            assertEquals(4 * round, all(session.createBrowser(queue).getEnumeration()).size());
        }
    }
}
