package replicamq.permissions;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Collections;
import java.util.Enumeration;
import java.util.List;
import javax.jms.Destination;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Session;
import javax.jms.TemporaryQueue;
import javax.jms.XASession;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.ActiveMQXAConnection;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.command.ActiveMQDestination;
import org.apache.activemq.command.ActiveMQMessage;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.command.ActiveMQTopic;
import org.apache.activemq.command.XATransactionId;

/**
 * Performs one operation for each input line, {@code USER OPERATION DESTINATION}, on a new connection with default settings.
 * It answers with a line: {@code ok}, a result, or the exception. tests/admin_py/test_permissions.py has the expectations.
 */
public final class Operations {
    private static final String PASSWORD = "secret";
    private static final long PATIENCE_MS = 60_000;

    private Operations() {}

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> words = List.of(line.split(" "));
            String user = words.get(0), operation = words.get(1);
            ActiveMQDestination to = ActiveMQDestination.createDestination(words.get(2), ActiveMQDestination.QUEUE_TYPE);
            ActiveMQConnectionFactory factory =
                    operation.startsWith("xa_") ? new ActiveMQXAConnectionFactory(arguments[0]) : new ActiveMQConnectionFactory(arguments[0]);
            ActiveMQConnection connection = (ActiveMQConnection) factory.createConnection(user, PASSWORD);
            try {
                if (operation.endsWith("durable")) {
                    connection.setClientID(to.getPhysicalName());
                }
                connection.start();
                boolean isXa = connection instanceof ActiveMQXAConnection;
                System.out.println(isXa ? xa((ActiveMQXAConnection) connection, operation, to) : perform(connection, operation, to));
            } catch (JMSException | XAException error) {
                System.out.println(error.getClass().getSimpleName() + ": " + String.valueOf(error.getMessage()).replace('\n', ' '));
            } finally {
                connection.close();
            }
        }
    }

    private static String perform(ActiveMQConnection connection, String operation, ActiveMQDestination to) throws JMSException {
        boolean isTransacted = operation.equals("send_transacted");
        Session session = connection.createSession(isTransacted, Session.AUTO_ACKNOWLEDGE);
        Message message = session.createTextMessage(operation.equals("send_large") ? "x".repeat(3 << 20) : "x");
        switch (operation) {
            case "producer" -> session.createProducer(to);
            case "send", "send_large" -> send(session, to, message);
            case "send_transacted" -> {
                send(session, to, message);
                session.commit();
            }
            case "send_scheduled" -> {
                message.setLongProperty("AMQ_SCHEDULED_DELAY", 3_600_000);
                send(session, to, message);
            }
            case "send_forged" -> {
                ((ActiveMQMessage) message).setUserID("rwa");
                message.setStringProperty("JMSXUserID", "rwa");
                send(session, to, message);
            }
            case "query" -> {
                message.setJMSReplyTo(new ActiveMQQueue("open.replies"));
                message.setStringProperty("AMQ_SCHEDULER_ACTION", "BROWSE");
                send(session, to, message);
            }
            case "consume" -> session.createConsumer(to);
            case "sender" -> {
                Message received = session.createConsumer(to, "JMSXUserID = 'w'").receive(PATIENCE_MS);
                return received == null ? "nothing" : received.getStringProperty("JMSXUserID");
            }
            case "browse" -> Collections.list((Enumeration<?>) session.createBrowser((ActiveMQQueue) to).getEnumeration());
            case "durable" -> session.createDurableSubscriber((ActiveMQTopic) to, "d");
            case "delete_durable" -> session.unsubscribe("d");
            case "delete" -> connection.destroyDestination(to);
            case "temporary" -> {
                TemporaryQueue queue = session.createTemporaryQueue();
                MessageConsumer consumer = session.createConsumer(queue);
                send(session, queue, message);
                return consumer.receive(PATIENCE_MS) == null ? "nothing" : "ok";
            }
            default -> throw new IllegalArgumentException(operation);
        }
        return "ok";
    }

    /** An anonymous producer, so that the send itself is checked. */
    private static void send(Session session, Destination to, Message message) throws JMSException {
        session.createProducer(null).send(to, message);
    }

    private static String xa(ActiveMQXAConnection connection, String operation, ActiveMQDestination to) throws JMSException, XAException {
        XASession session = connection.createXASession();
        XAResource resource = session.getXAResource();
        XATransactionId xid = new XATransactionId();
        xid.setFormatId(1);
        xid.setGlobalTransactionId(Integer.toString(to.hashCode()).getBytes(StandardCharsets.UTF_8));
        xid.setBranchQualifier(new byte[] {1});
        switch (operation) {
            case "xa_prepare" -> {
                resource.start(xid, XAResource.TMNOFLAGS);
                send(session, to, session.createTextMessage("x"));
                resource.end(xid, XAResource.TMSUCCESS);
                resource.prepare(xid);
            }
            case "xa_recover" -> {
                return Arrays.asList(resource.recover(XAResource.TMSTARTRSCAN)).contains(xid) ? "listed" : "hidden";
            }
            case "xa_commit" -> resource.commit(xid, false);
            case "xa_rollback" -> resource.rollback(xid);
            default -> throw new IllegalArgumentException(operation);
        }
        return "ok";
    }
}
