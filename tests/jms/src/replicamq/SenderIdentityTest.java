package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Session;
import org.apache.activemq.command.ActiveMQMessage;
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
    void only_activemq_removes_the_user_id_of_a_stomp_sender_without_logins() throws Exception {
        try (Stomp stomp = new Stomp()) {
            stomp.request("SEND", "1", "destination:/queue/" + name, "JMSXUserID:system");
        }
        String expected = System.getProperty("operator", "").isEmpty() ? null : "system";
        assertEquals(expected, receive(session().createConsumer(queue)).getStringProperty("JMSXUserID"));
    }

    @Test
    void a_jms_senders_user_id_is_kept_without_logins() throws Exception {
        Session session = session();
        ActiveMQMessage field = (ActiveMQMessage) session.createMessage();
        field.setUserID("ann");
        Message property = session.createMessage();
        property.setStringProperty("JMSXUserID", "bob");
        session.createProducer(queue).send(field);
        session.createProducer(queue).send(property);
        for (String user : List.of("bob", "ann")) {
            Message received = receive(session.createConsumer(queue, "JMSXUserID = '" + user + "'"));
            assertEquals(user, received.getStringProperty("JMSXUserID"));
        }
    }
}
