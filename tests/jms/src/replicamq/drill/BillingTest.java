package replicamq.drill;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.UUID;
import javax.jms.JMSException;
import javax.jms.MessageProducer;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The drill notices duplicates and reorderings that are planted in its queue. */
class BillingTest {
    private final OrderCheck check = new OrderCheck();
    private final String queue = "billing." + UUID.randomUUID();
    private ActiveMQConnection connection;
    private Session session;
    private Billing billing;

    @BeforeEach
    void start() throws JMSException {
        connection = (ActiveMQConnection) new ActiveMQConnectionFactory(System.getProperty("broker")).createConnection();
        connection.start();
        session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        billing = new Billing(connection.createSession(true, Session.SESSION_TRANSACTED), queue, queue + ".invoices", check);
    }

    @AfterEach
    void close() throws JMSException {
        connection.close();
    }

    /** Bills each order in a transaction of its own. */
    private void bill(int... positions) throws JMSException {
        MessageProducer producer = session.createProducer(session.createQueue(queue));
        var invoices = session.createConsumer(session.createQueue(queue + ".invoices"));
        for (int position : positions) {
            producer.send(session.createTextMessage("0/" + position));
            do {
                billing.run();
            } while (invoices.receiveNoWait() == null);
        }
        invoices.close();
    }

    @Test
    void a_single_duplicate_is_a_violation() throws JMSException {
        bill(0, 1, 1, 2);
        assertEquals(List.of("1 again"), check.violations());
    }

    @Test
    void a_single_reordering_is_a_violation() throws JMSException {
        bill(0, 2, 1, 3);
        assertEquals(List.of("1 after 2"), check.violations());
    }

    @Test
    void a_reconnection_excuses_one_duplicate() throws JMSException {
        bill(0, 1);
        check.transportInterupted();
        bill(0, 1);
        assertEquals(List.of("1 again"), check.violations());
    }

    @Test
    void a_reconnection_excuses_no_later_duplicate() throws JMSException {
        check.transportInterupted();
        for (int position = 0; position < OrderCheck.GRACE_COMMITS; position++) {
            bill(position);
        }
        bill(0);
        assertEquals(List.of("0 again"), check.violations());
    }
}
