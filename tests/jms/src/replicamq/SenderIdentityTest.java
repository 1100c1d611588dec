package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.List;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Session;
import org.apache.activemq.command.ActiveMQMessage;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Message ids and user ids that senders choose. */
class SenderIdentityTest extends BrokerTest {
    /** A client with a failover: address drops a message whose id it has seen. */
    @Test
    void stomp_messages_with_one_id_all_reach_a_failover_consumer() throws Exception {
        List<String> extras = List.of("plain:true", "plain:true", "timestamp:1", "_AMQ_DUPL_ID:k");
        for (int number = 0; number < extras.size(); number++) {
            try (Stomp stomp = new Stomp()) {
                stomp.request("SEND", "m" + number, "destination:/queue/" + name, "persistent:true", "message-id:1", extras.get(number));
            }
        }
        MessageConsumer consumer = session(connectTo("failover:(" + BROKER + ")")).createConsumer(queue);
        assertEquals(List.of("m0", "m1", "m2", "m3"), texts(consumer, 4));
    }

    @Test
    void a_stomp_sender_cannot_set_the_user_id() throws Exception {
        try (Stomp stomp = new Stomp()) {
            stomp.request("SEND", "1", "destination:/queue/" + name, "JMSXUserID:system");
        }
        assertNull(receive(session().createConsumer(queue)).getStringProperty("JMSXUserID"));
    }

    // ActiveMQ keeps the value unless populateJMSXUserID is set.
    @Test
    @Tag("replicamq")
    void a_jms_sender_cannot_set_the_user_id() throws Exception {
        Session session = session();
        ActiveMQMessage sent = (ActiveMQMessage) session.createMessage();
        sent.setUserID("system");
        sent.setStringProperty("JMSXUserID", "system");
        sent.setStringProperty("colour", "red");
        session.createProducer(queue).send(sent);
        Message received = receive(session.createConsumer(queue));
        assertNull(received.getStringProperty("JMSXUserID"));
        assertEquals("red", received.getStringProperty("colour"));
    }
}
