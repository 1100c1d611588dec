package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.Collections;
import java.util.List;
import java.util.stream.IntStream;
import javax.jms.JMSException;
import javax.jms.MessageConsumer;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.activemq.ActiveMQMessageConsumer;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** How many messages a consumer is given ahead of its receiving them. */
class PrefetchTest extends BrokerTest {
    /** A consumer of the queue that has been given so many, and received none. */
    private MessageConsumer holding(int count) throws Exception {
        MessageConsumer consumer = session().createConsumer(queue("prefetchSize=" + count));
        ActiveMQMessageConsumer buffer = (ActiveMQMessageConsumer) consumer;
        eventually(count + " are prefetched", () -> buffer.getMessageSize() == count);
        return consumer;
    }

    @Test
    void what_one_consumer_has_no_other_gets() throws Exception {
        send(queue, "1", "2", "3", "4", "5");
        MessageConsumer first = holding(3);
        MessageConsumer second = session().createConsumer(queue);
        assertEquals(List.of("4", "5"), texts(second, 2));
        assertEquals(List.of("1", "2", "3"), texts(first, 3));
    }

    @Test
    void with_one_ahead_a_busy_consumer_holds_up_nobody() throws Exception {
        send(queue, "1", "2", "3", "4", "5");
        MessageConsumer busy = holding(1);
        assertEquals(List.of("2", "3", "4", "5"), texts(session().createConsumer(queue), 4));
        assertEquals("1", text(busy));
    }

    @Test
    void it_is_filled_up_again() throws JMSException {
        List<String> sent = IntStream.range(0, 100).mapToObj(Integer::toString).toList();
        send(queue, sent.toArray(String[]::new));
        assertEquals(sent, texts(session().createConsumer(queue("prefetchSize=10")), 100));
    }

    /** The acknowledgement comes at the end of all, but what is in the application's hands no longer counts as ahead. */
    @Test
    void it_is_filled_up_again_before_anything_is_acknowledged() throws JMSException {
        List<String> sent = IntStream.range(0, 100).mapToObj(Integer::toString).toList();
        send(queue, sent.toArray(String[]::new));
        Session session = transacted(connect());
        assertEquals(sent, texts(session.createConsumer(queue("prefetchSize=10")), 100));
        session.commit();
        assertEquals(List.of(), waiting(queue));
    }

    /** The client says nothing of what it took before that is half of its prefetch. ActiveMQ has no memory for so much here. */
    @Test
    @Tag("replicamq")
    @Tag("bulk")
    void a_transaction_may_take_many_large_messages() throws JMSException {
        String large = "x".repeat(100_000);
        List<String> sent = Collections.nCopies(300, large);
        send(queue, sent.toArray(String[]::new));
        Session session = transacted(connect());
        assertEquals(sent, texts(session.createConsumer(queue), 300));
        session.commit();
        assertEquals(List.of(), waiting(queue));
    }

    @Test
    void a_consumer_without_prefetch_takes_one_at_a_time() throws JMSException {
        send(queue, "1", "2", "3");
        MessageConsumer pulling = session(connect("jms.prefetchPolicy.all=0")).createConsumer(queue);
        assertEquals("1", text(pulling));
        MessageConsumer other = session().createConsumer(queue);
        assertEquals(List.of("2", "3"), texts(other, 2));
    }

    @Test
    void a_consumer_without_prefetch_hears_that_there_is_nothing() throws JMSException {
        MessageConsumer pulling = session(connect("jms.prefetchPolicy.all=0")).createConsumer(queue);
        assertNull(pulling.receiveNoWait());
        assertNull(pulling.receive(50));
        send(queue, "1", "2");
        assertEquals("1", ((TextMessage) pulling.receiveNoWait()).getText());
        assertEquals("2", text(pulling));
        assertNull(pulling.receiveNoWait());
    }

    private Queue queue(String option) throws JMSException {
        return session().createQueue(name + "?consumer." + option);
    }
}
