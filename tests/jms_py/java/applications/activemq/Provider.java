import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.ActiveMQSession;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.transport.DefaultTransportListener;

/** The calls that are specific to ActiveMQ's client. */
final class Provider {
    static final int INDIVIDUAL_ACKNOWLEDGE = ActiveMQSession.INDIVIDUAL_ACKNOWLEDGE;

    /** A negative prefetch keeps the client's default. */
    static Connection connect(String address, int prefetch, boolean isXa) throws JMSException {
        String url = "failover:(tcp://" + address + ")?maxReconnectDelay=1000";
        url += prefetch < 0 ? "" : "&jms.prefetchPolicy.all=" + prefetch;
        return isXa
                ? new ActiveMQXAConnectionFactory(url).createXAConnection()
                : new ActiveMQConnectionFactory(url).createConnection();
    }

    /** Makes a connection deliver every message that the broker sends. */
    static void disableDuplicateCheck(Connection connection) {
        ((ActiveMQConnection) connection).setCheckForDuplicates(false);
    }

    static void watch(Connection connection, Runnable interrupted, Runnable resumed) {
        ((ActiveMQConnection) connection).addTransportListener(new DefaultTransportListener() {
            @Override
            public void transportInterupted() {
                interrupted.run();
            }

            @Override
            public void transportResumed() {
                resumed.run();
            }
        });
    }
}
