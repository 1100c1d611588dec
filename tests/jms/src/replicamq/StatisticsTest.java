package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.HashSet;
import java.util.Set;
import javax.jms.MapMessage;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Session;
import javax.jms.TemporaryQueue;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.command.ActiveMQQueue;
import org.junit.jupiter.api.Test;

/** The queries of ActiveMQ's statistics plugin. */
class StatisticsTest extends BrokerTest {
    private MessageConsumer ask(Session session, String subject) throws Exception {
        TemporaryQueue replies = session.createTemporaryQueue();
        Message query = session.createMessage();
        query.setJMSReplyTo(replies);
        query.setJMSCorrelationID("7");
        session.createProducer(session.createQueue("ActiveMQ.Statistics." + subject)).send(query);
        return session.createConsumer(replies);
    }

    @Test
    void of_a_queue() throws Exception {
        send(queue, "1", "2", "3");
        MapMessage reply = (MapMessage) receive(ask(session(), "Destination." + name));
        assertEquals("queue://" + name, reply.getString("destinationName"));
        assertEquals("7", reply.getJMSCorrelationID());
        assertEquals(3L, reply.getObject("size"));
        assertEquals(3L, reply.getObject("enqueueCount"));
        for (String zero : new String[] {"dequeueCount", "inflightCount", "expiredCount", "consumerCount", "producerCount"}) {
            assertEquals(0L, reply.getObject(zero), zero);
        }
        assertEquals(0, waiting(new ActiveMQQueue("ActiveMQ.Statistics.Destination." + name)).size());
    }

    @Test
    void of_a_pattern() throws Exception {
        send(new ActiveMQQueue(name + ".a"), "1");
        send(new ActiveMQQueue(name + ".b"), "1");
        MessageConsumer replies = ask(session(), "Destination." + name + ".*");
        Set<String> names = new HashSet<>();
        for (int count = 0; count < 2; count++) {
            names.add(((MapMessage) receive(replies)).getString("destinationName"));
        }
        assertEquals(Set.of("queue://" + name + ".a", "queue://" + name + ".b"), names);
    }

    @Test
    void of_the_broker() throws Exception {
        ActiveMQConnection connection = connect();
        MapMessage reply = (MapMessage) receive(ask(session(connection), "Broker"));
        assertEquals(connection.getBrokerName(), reply.getString("brokerName"));
        assertEquals(connection.getBrokerInfo().getBrokerId().getValue(), reply.getString("brokerId"));
        assertTrue(reply.getObject("enqueueCount") instanceof Long && reply.getObject("memoryPercentUsage") instanceof Integer);
    }

    @Test
    void over_stomp() throws Exception {
        send(queue, "1", "2", "3");
        try (Stomp stomp = new Stomp()) {
            stomp.request("SUBSCRIBE", "", "id:1", "destination:/temp-queue/replies");
            stomp.write("SEND", "", "destination:/queue/ActiveMQ.Statistics.Destination." + name, "reply-to:/temp-queue/replies");
            Stomp.Frame reply = stomp.read();
            assertEquals("jms-map-xml", reply.headers().get("transformation"));
            assertTrue(reply.body().contains("<string>size</string>\n    <long>3</long>"), reply.body());
        }
    }
}
