package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;

import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Session;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.command.ActiveMQTopic;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Every message that a consumer gives up reaches the consumers of the dead-letter queue. */
class DeadLetterTest extends BrokerTest {
    private Session withoutRedelivery() throws Exception {
        return transacted(connect("jms.redeliveryPolicy.maximumRedeliveries=0"));
    }

    /** ActiveMQ discards the second dead letter. */
    @Test
    @Tag("replicamq")
    void a_failover_consumer_gets_each_failed_copy_of_a_message() throws Exception {
        Session session = withoutRedelivery();
        MessageConsumer first = session.createConsumer(new ActiveMQQueue("Consumer.a.VirtualTopic." + name));
        MessageConsumer second = session.createConsumer(new ActiveMQQueue("Consumer.b.VirtualTopic." + name));
        send(new ActiveMQTopic("VirtualTopic." + name), "poison");
        String id = receive(first).getJMSMessageID();
        receive(second);
        session.rollback();

        Session reading = transacted(connectTo("failover:(" + BROKER + ")"));
        ActiveMQQueue shared = new ActiveMQQueue("DLQ.copies");
        MessageConsumer letters = reading.createConsumer(shared, "JMSMessageID = '" + id + "'");
        for (int copy = 0; copy < 2; copy++) {
            assertEquals(id, receive(letters).getJMSMessageID());
            reading.commit();
        }
        assertEquals(0, all(reading.createBrowser(shared, "JMSMessageID = '" + id + "'").getEnumeration()).size());
    }

    @Test
    void a_persistent_message_of_a_temporary_queue_becomes_a_dead_letter() throws Exception {
        Session session = withoutRedelivery();
        var replies = session.createTemporaryQueue();
        MessageConsumer consumer = session.createConsumer(replies);
        send(session, replies, "poison");
        session.commit();
        Message reply = receive(consumer);
        session.rollback();

        String selector = "JMSMessageID = '" + reply.getJMSMessageID() + "'";
        assertEquals("poison", text(session().createConsumer(new ActiveMQQueue("ActiveMQ.DLQ"), selector)));
    }
}
