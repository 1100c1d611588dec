package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import jakarta.jms.JMSException;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import replicamq.junit.Broker;
import replicamq.junit.ReplicaMQExtension;

@ExtendWith(ReplicaMQExtension.class)
class PlainJmsTest {
    @Test
    void usesABrokerOfItsOwn(Broker shared) throws JMSException {
        var factory = new ActiveMQConnectionFactory();
        try (var own = new Broker("--compatibility", "activemq")) {
            assertNotEquals(shared.url(), own.url());
            factory.setBrokerURL(own.url());
            try (var jms = factory.createContext()) {
                var queue = jms.createQueue("orders");
                jms.createProducer().send(queue, "order 1");
                assertEquals("order 1", jms.createConsumer(queue).receive(60_000).getBody(String.class));
            }
        }
        assertThrows(JMSException.class, factory::createConnection);
    }

    @Test
    void reportsWhyABrokerDoesNotStart() {
        var error = assertThrows(IllegalStateException.class, () -> new Broker("--no-such-flag"));
        assertTrue(error.getMessage().contains("--no-such-flag"), error.getMessage());
    }
}
