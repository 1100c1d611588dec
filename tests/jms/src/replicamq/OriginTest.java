package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Session;
import javax.jms.TemporaryQueue;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ScheduledMessage;
import org.apache.activemq.advisory.AdvisorySupport;
import org.apache.activemq.command.ActiveMQMessage;
import org.apache.activemq.command.ActiveMQQueue;
import org.junit.jupiter.api.Test;

/** What a message says about the broker that it passed, and about how it was sent. */
class OriginTest extends BrokerTest {
    @Test
    void the_broker_id_has_the_form_that_dotnet_parses() throws Exception {
        String id = connect().getBrokerInfo().getBrokerId().getValue();
        assertTrue(id.matches("ID:.*-\\d+-\\d+-\\d+:\\d+"), id);
    }

    @Test
    void advisories_name_the_broker() throws Exception {
        ActiveMQConnection connection = connect();
        MessageConsumer master = session(connection).createConsumer(AdvisorySupport.getMasterBrokerAdvisoryTopic());
        MessageConsumer consumers = session(connection).createConsumer(AdvisorySupport.getConsumerAdvisoryTopic(queue));
        session().createConsumer(queue);
        for (Message advisory : new Message[] {receive(master), receive(consumers)}) {
            assertEquals(connection.getBrokerName(), advisory.getStringProperty("originBrokerName"));
            assertEquals(connection.getBrokerInfo().getBrokerId().getValue(), advisory.getStringProperty("originBrokerId"));
            assertTrue(advisory.getStringProperty("originBrokerURL").contains("://"));
        }
    }

    @Test
    void a_message_has_the_times_of_arrival_and_departure() throws Exception {
        Session session = session();
        var producer = session.createProducer(queue);
        producer.setDisableMessageTimestamp(true);
        long before = System.currentTimeMillis();
        producer.send(session.createMessage());
        long between = System.currentTimeMillis();
        Message message = receive(session.createConsumer(queue));
        long in = message.getLongProperty("JMSActiveMQBrokerInTime");
        long out = message.getLongProperty("JMSActiveMQBrokerOutTime");
        assertTrue(before <= in && in <= between && between <= out && out <= System.currentTimeMillis(), in + " " + out);
    }

    @Test
    void the_original_destination_is_the_list_as_written() throws Exception {
        String list = name + ".A," + name + ".B";
        send(new ActiveMQQueue(list), "x");
        Message message = receive(session().createConsumer(new ActiveMQQueue(name + ".B")));
        assertEquals(list, ((ActiveMQMessage) message).getOriginalDestination().getPhysicalName());
    }

    @Test
    void a_browsed_schedule_keeps_the_types_of_its_properties() throws Exception {
        Session session = session();
        Message later = session.createMessage();
        later.setStringProperty("test", name);
        later.setLongProperty(ScheduledMessage.AMQ_SCHEDULED_DELAY, 3_600_000);
        later.setIntProperty(ScheduledMessage.AMQ_SCHEDULED_REPEAT, 1);
        later.setLongProperty(ScheduledMessage.AMQ_SCHEDULED_PERIOD, 1_000);
        session.createProducer(queue).send(later);
        TemporaryQueue replies = session.createTemporaryQueue();
        MessageConsumer ours = session.createConsumer(replies, "test = '" + name + "'");
        Message browse = session.createMessage();
        browse.setStringProperty(ScheduledMessage.AMQ_SCHEDULER_ACTION, ScheduledMessage.AMQ_SCHEDULER_ACTION_BROWSE);
        browse.setJMSReplyTo(replies);
        session.createProducer(session.createTopic(ScheduledMessage.AMQ_SCHEDULER_MANAGEMENT_DESTINATION)).send(browse);
        Message shown = receive(ours);
        assertEquals(3_600_000L, shown.getObjectProperty(ScheduledMessage.AMQ_SCHEDULED_DELAY));
        assertEquals(1, shown.getObjectProperty(ScheduledMessage.AMQ_SCHEDULED_REPEAT));
        assertEquals(1_000L, shown.getObjectProperty(ScheduledMessage.AMQ_SCHEDULED_PERIOD));
    }
}
