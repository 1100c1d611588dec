package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.function.Predicate;
import javax.jms.BytesMessage;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.ResourceAllocationException;
import javax.jms.Session;
import javax.jms.TemporaryTopic;
import javax.jms.Topic;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.advisory.AdvisorySupport;
import org.apache.activemq.advisory.DestinationSource;
import org.apache.activemq.command.ActiveMQMessage;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.command.ActiveMQTextMessage;
import org.apache.activemq.command.ConnectionInfo;
import org.apache.activemq.command.ConsumerInfo;
import org.apache.activemq.command.DataStructure;
import org.apache.activemq.command.DestinationInfo;
import org.apache.activemq.command.ProducerInfo;
import org.apache.activemq.command.RemoveInfo;
import org.junit.jupiter.api.Test;

/** Topics on which the broker tells what happens. */
class AdvisoryTest extends BrokerTest {
    private MessageConsumer listen(Topic advisories) throws JMSException {
        return session().createConsumer(advisories);
    }

    /** The next one of this kind that is about us: other tests' connections and destinations come and go meanwhile. */
    private static <D extends DataStructure> D next(MessageConsumer advisories, Class<D> kind, Predicate<D> ours) throws JMSException {
        while (true) {
            DataStructure next = ((ActiveMQMessage) receive(advisories)).getDataStructure();
            if (kind.isInstance(next) && ours.test(kind.cast(next))) {
                return kind.cast(next);
            }
        }
    }

    @Test
    void of_connections() throws JMSException {
        MessageConsumer advisories = listen(AdvisorySupport.getConnectionAdvisoryTopic());
        ActiveMQConnection connection = open();
        connection.setClientID(name);
        ConnectionInfo came = next(advisories, ConnectionInfo.class, info -> name.equals(info.getClientId()));
        assertTrue(came.getClientIp().startsWith("tcp://127.0.0."), came.getClientIp());
        connection.close();
        next(advisories, RemoveInfo.class, info -> info.getObjectId().equals(came.getConnectionId()));
    }

    @Test
    void of_consumers() throws JMSException {
        MessageConsumer advisories = listen(AdvisorySupport.getConsumerAdvisoryTopic(queue));
        Session session = session();
        MessageConsumer consumer = session.createConsumer(queue, "colour = 'red'");
        ActiveMQMessage came = (ActiveMQMessage) receive(advisories);
        assertEquals("colour = 'red'", ((ConsumerInfo) came.getDataStructure()).getSelector());
        assertEquals(1, came.getIntProperty("consumerCount"));
        consumer.close();
        ActiveMQMessage went = (ActiveMQMessage) receive(advisories);
        assertEquals(((ConsumerInfo) came.getDataStructure()).getConsumerId(), ((RemoveInfo) went.getDataStructure()).getObjectId());
        assertEquals(0, went.getIntProperty("consumerCount"));
    }

    @Test
    void of_those_who_were_there_before() throws JMSException {
        session().createConsumer(queue);
        next(listen(AdvisorySupport.getConsumerAdvisoryTopic(queue)), ConsumerInfo.class, info -> true);
    }

    @Test
    void of_producers() throws JMSException {
        MessageConsumer advisories = listen(AdvisorySupport.getProducerAdvisoryTopic(queue));
        MessageProducer producer = session().createProducer(queue);
        ProducerInfo came = next(advisories, ProducerInfo.class, info -> info.getDestination().equals(queue));
        producer.close();
        next(advisories, RemoveInfo.class, info -> info.getObjectId().equals(came.getProducerId()));
    }

    @Test
    void of_destinations() throws JMSException {
        MessageConsumer advisories = listen(AdvisorySupport.getDestinationAdvisoryTopic(queue));
        send(queue, "1");
        next(advisories, DestinationInfo.class, info -> info.getDestination().equals(queue) && info.isAddOperation());
    }

    /** Clients themselves listen to these, so as not to wait for an answer in vain. */
    @Test
    void of_temporary_destinations() throws JMSException {
        MessageConsumer advisories = listen(AdvisorySupport.TEMP_DESTINATION_COMPOSITE_ADVISORY_TOPIC);
        TemporaryTopic answers = session().createTemporaryTopic();
        Predicate<DestinationInfo> ours = info -> info.getDestination().equals(answers);
        assertTrue(next(advisories, DestinationInfo.class, ours).isAddOperation());
        answers.delete();
        assertTrue(next(advisories, DestinationInfo.class, ours).isRemoveOperation());
    }

    @Test
    void of_a_slow_consumer_and_what_it_loses() throws JMSException {
        MessageConsumer slow = listen(AdvisorySupport.getSlowConsumerAdvisoryTopic(topic));
        MessageConsumer discarded = listen(AdvisorySupport.getMessageDiscardedAdvisoryTopic(topic));
        session().createConsumer(session().createTopic(name + "?consumer.prefetchSize=2&consumer.maximumPendingMessageLimit=4"));
        send(topic, "1", "2", "3", "4", "5", "6", "7");
        assertInstanceOf(ConsumerInfo.class, ((ActiveMQMessage) receive(slow)).getDataStructure());
        assertNotNull(receive(discarded).getStringProperty("consumerId"));
    }

    @Test
    void of_a_full_queue() throws JMSException {
        ActiveMQQueue small = new ActiveMQQueue("small." + name);
        MessageConsumer advisories = listen(AdvisorySupport.getFullAdvisoryTopic(small));
        MessageConsumer fast = listen(AdvisorySupport.getFastProducerAdvisoryTopic(small));
        Session session = session();
        MessageProducer producer = session.createProducer(small);
        BytesMessage message = session.createBytesMessage();
        message.writeBytes(new byte[60_000]);
        producer.send(message);
        producer.send(message);
        assertThrows(ResourceAllocationException.class, () -> producer.send(message));
        assertNotNull(receive(advisories).getStringProperty("usageName"));
        assertTrue(message.getJMSMessageID().startsWith(receive(fast).getStringProperty("producerId") + ":"));
    }

    @Test
    void of_expired_messages() throws JMSException {
        MessageConsumer advisories = listen(AdvisorySupport.getExpiredMessageTopic(queue));
        MessageProducer producer = session().createProducer(queue);
        producer.setTimeToLive(1);
        Message milk = session().createTextMessage("milk");
        producer.send(milk);
        session().createConsumer(queue);
        assertEquals(milk.getJMSMessageID(), receive(advisories).getStringProperty("orignalMessageId"));
    }

    @Test
    void of_dead_letters() throws JMSException {
        MessageConsumer advisories = listen(AdvisorySupport.getMessageDLQdAdvisoryTopic(queue));
        MessageProducer producer = session().createProducer(queue);
        producer.setTimeToLive(1);
        Message milk = session().createTextMessage("milk");
        milk.setStringProperty("order", "7");
        producer.send(milk);
        session().createConsumer(queue);
        ActiveMQTextMessage dead = next(advisories, ActiveMQTextMessage.class, message -> true);
        assertEquals(queue, dead.getJMSDestination());
        assertEquals("7", dead.getStringProperty("order"));
    }

    /** Tools use it to list what there is. */
    @Test
    void the_client_knows_all_destinations_from_them() throws Exception {
        send(queue, "1");
        DestinationSource destinations = connect().getDestinationSource();
        eventually("it knows the queue", () -> destinations.getQueues().contains(queue));
    }

    @Test
    void of_messages_where_the_policy_says_so() throws JMSException {
        MessageConsumer delivered = listen(AdvisorySupport.getMessageDeliveredAdvisoryTopic(queue));
        MessageConsumer consumed = listen(AdvisorySupport.getMessageConsumedAdvisoryTopic(queue));
        Session session = session();
        Message message = session.createTextMessage("1");
        session.createProducer(queue).send(message);
        assertEquals(message.getJMSMessageID(), receive(delivered).getStringProperty("orignalMessageId"));
        text(session.createConsumer(queue));
        assertEquals(message.getJMSMessageID(), receive(consumed).getStringProperty("orignalMessageId"));
    }
}
