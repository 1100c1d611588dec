package replicamq;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import javax.jms.JMSException;
import javax.jms.ServerSession;
import javax.jms.Session;
import javax.jms.XASession;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import org.apache.activemq.ActiveMQXAConnection;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.command.XATransactionId;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** A connection consumer with a pool of XA sessions, which is how the resource adapter consumes. */
class ServerSessionTest extends BrokerTest {
    /** Sessions that have been given a message. */
    private final BlockingQueue<XASession> loaded = new LinkedBlockingQueue<>();

    private ServerSession serverSession(XASession session) {
        return new ServerSession() {
            @Override
            public Session getSession() {
                return session;
            }

            @Override
            public void start() {
                loaded.add(session);
            }
        };
    }

    private XASession nextLoaded() throws InterruptedException {
        XASession session = loaded.poll(PATIENCE_MS, TimeUnit.MILLISECONDS);
        assertNotNull(session, "nothing came");
        return session;
    }

    /** Consumes the session's message, sends one output message, and commits both. */
    private void process(XASession session) throws JMSException, XAException {
        XATransactionId branch = new XATransactionId();
        branch.setGlobalTransactionId(UUID.randomUUID().toString().getBytes());
        branch.setBranchQualifier(new byte[] {17});
        XAResource resource = session.getXAResource();
        resource.start(branch, XAResource.TMNOFLAGS);
        session.run();
        send(session, queue, "output");
        resource.end(branch, XAResource.TMSUCCESS);
        resource.prepare(branch);
        resource.commit(branch, false);
    }

    /** ActiveMQ sometimes commits both. */
    @Test
    @Tag("replicamq")
    void only_one_session_commits_a_message_that_was_redelivered_to_another() throws Exception {
        try (Relay relay = new Relay()) {
            var factory = new ActiveMQXAConnectionFactory("failover:(" + relay.address() + ")?updateURIsSupported=false");
            var connection = keep((ActiveMQXAConnection) factory.createXAConnection());
            connection.setClientID(name);
            connection.setCheckForDuplicates(false);
            BlockingQueue<XASession> pool = new LinkedBlockingQueue<>(List.of(connection.createXASession(), connection.createXASession()));
            List<XASession> sessions = List.copyOf(pool);
            // The connection breaks while the first listener holds the message, and the second session gets it again.
            sessions.get(0).setMessageListener(message -> assertDoesNotThrow(() -> {
                relay.cut();
                assertEquals(sessions.get(1), nextLoaded());
            }));
            sessions.get(1).setMessageListener(message -> { });
            connection.createDurableConnectionConsumer(topic, name, null, () -> serverSession(pool.remove()), 1);
            connection.start();
            // A round trip: the subscription exists afterwards.
            connection.createXASession().createTemporaryQueue();
            send(topic, "input");
            assertEquals(XAException.XA_RBCOMMFAIL, assertThrows(XAException.class, () -> process(nextLoaded())).errorCode);
            process(sessions.get(1));
            assertEquals(List.of("output"), waiting(queue));
            connection.close();
        }
    }
}
