package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;

import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import org.junit.jupiter.api.Test;

/** How new message groups are divided among the consumers of a queue. */
class GroupBalanceTest extends BrokerTest {
    @Test
    void a_consumer_that_joins_gets_the_new_groups() throws JMSException {
        Session session = session();
        MessageProducer producer = session.createProducer(queue);
        for (String owner : new String[] {"first", "second"}) {
            MessageConsumer consumer = session().createConsumer(queue);
            for (int group = 0; group < 20; group++) {
                Message message = session.createMessage();
                message.setStringProperty("JMSXGroupID", owner + group);
                producer.send(message);
                assertEquals(owner + group, receive(consumer).getStringProperty("JMSXGroupID"));
            }
        }
    }
}
