package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import javax.jms.BytesMessage;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.Topic;
import org.apache.activemq.ActiveMQSession;
import org.apache.activemq.command.ActiveMQTopic;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Without a pending limit, a subscriber gets a transaction that is much larger than its prefetch. */
@Timeout(240)
class TopicBurstTest extends BrokerTest {
    @Test
    @Tag("bulk")
    void a_subscriber_with_default_settings_gets_45000_messages() throws JMSException {
        Topic unlimited = new ActiveMQTopic("unlimited." + name);
        Session session = session();
        MessageConsumer consumer = session.createConsumer(unlimited);
        commit(unlimited, 45_000);
        expect(session, consumer, 45_000);
    }

    @Test
    @Tag("bulk")
    void every_acknowledgement_mode_gets_all_messages() throws JMSException {
        for (int mode : List.of(
                Session.SESSION_TRANSACTED, Session.CLIENT_ACKNOWLEDGE, Session.DUPS_OK_ACKNOWLEDGE, ActiveMQSession.INDIVIDUAL_ACKNOWLEDGE)) {
            Topic unlimited = new ActiveMQTopic("unlimited." + name + mode);
            Session session = connect("jms.prefetchPolicy.all=100").createSession(mode == Session.SESSION_TRANSACTED, mode);
            MessageConsumer consumer = session.createConsumer(unlimited);
            commit(unlimited, 1_500);
            expect(session, consumer, 1_500);
        }
    }

    @Test
    void a_temporary_topic_delivers_all_messages() throws JMSException {
        Session session = session(connect("jms.prefetchPolicy.all=100"));
        Topic temporary = session.createTemporaryTopic();
        MessageConsumer consumer = session.createConsumer(temporary);
        commit(temporary, 1_500);
        expect(session, consumer, 1_500);
    }

    private void commit(Topic to, int count) throws JMSException {
        Session session = transacted(connect("jms.watchTopicAdvisories=false"));
        MessageProducer producer = session.createProducer(to);
        for (int number = 0; number < count; number++) {
            BytesMessage message = session.createBytesMessage();
            message.writeInt(number);
            message.writeBytes(new byte[96]);
            producer.send(message);
        }
        session.commit();
    }

    private static void expect(Session session, MessageConsumer consumer, int count) throws JMSException {
        for (int number = 0; number < count; number++) {
            Message message = receive(consumer);
            assertEquals(number, ((BytesMessage) message).readInt());
            message.acknowledge();
        }
        if (session.getTransacted()) {
            session.commit();
        }
    }
}
