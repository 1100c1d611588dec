import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import java.net.URI;
import org.apache.qpid.jms.JmsConnection;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.apache.qpid.jms.JmsConnectionListener;
import org.apache.qpid.jms.message.JmsInboundMessageDispatch;

/** The calls that are specific to Qpid JMS, which has neither XA nor a duplicate check. */
final class Provider {
    static final int INDIVIDUAL_ACKNOWLEDGE = 101;

    /** A negative prefetch keeps the client's default. */
    static Connection connect(String address, int prefetch, boolean isXa) throws JMSException {
        String url = "failover:(amqp://" + address + ")?failover.maxReconnectDelay=1000";
        url += prefetch < 0 ? "" : "&jms.prefetchPolicy.all=" + prefetch;
        return new JmsConnectionFactory(url).createConnection();
    }

    static void disableDuplicateCheck(Connection connection) {}

    static void watch(Connection connection, Runnable interrupted, Runnable resumed) {
        ((JmsConnection) connection).addConnectionListener(new JmsConnectionListener() {
            @Override
            public void onConnectionInterrupted(URI broker) {
                interrupted.run();
            }

            @Override
            public void onConnectionFailure(Throwable cause) {
                interrupted.run();
            }

            @Override
            public void onConnectionRestored(URI broker) {
                resumed.run();
            }

            @Override
            public void onConnectionEstablished(URI broker) {}

            @Override
            public void onInboundMessage(JmsInboundMessageDispatch dispatch) {}

            @Override
            public void onSessionClosed(Session session, Throwable cause) {}

            @Override
            public void onConsumerClosed(MessageConsumer consumer, Throwable cause) {}

            @Override
            public void onProducerClosed(MessageProducer producer, Throwable cause) {}
        });
    }
}
