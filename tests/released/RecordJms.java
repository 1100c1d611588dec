import java.nio.charset.StandardCharsets;
import javax.jms.BytesMessage;
import javax.jms.Connection;
import javax.jms.MapMessage;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.TextMessage;
import javax.jms.XAConnection;
import javax.jms.XASession;
import javax.transaction.xa.XAResource;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.command.XATransactionId;

/**
 * Writes the records of a fixture that need an OpenWire client. record.py runs it.
 *
 * <p>Usage: {@code RecordJms ADDRESS PART BRANCH...}
 */
public final class RecordJms {
    public static void main(String[] arguments) throws Exception {
        String address = arguments[0];
        String part = arguments[1];
        sendMessages(address, part);
        for (int index = 2; index < arguments.length; index++) {
            prepareBranch(address, part, arguments[index]);
        }
    }

    private static void sendMessages(String address, String part) throws Exception {
        Connection plain = new ActiveMQConnectionFactory(address).createConnection();
        Connection compressing = new ActiveMQConnectionFactory(address + "?jms.useCompression=true").createConnection();
        try {
            Session session = plain.createSession(false, Session.AUTO_ACKNOWLEDGE);
            MessageProducer producer = session.createProducer(session.createQueue(part + ".openwire"));

            TextMessage text = session.createTextMessage("Gr\u00fc\u00dfe \ud83d\udce6");
            text.setJMSCorrelationID("request-7");
            text.setJMSType("greeting");
            text.setJMSReplyTo(session.createQueue("replies"));
            text.setIntProperty("weight", 42);
            text.setBooleanProperty("fragile", true);
            producer.send(text);

            BytesMessage bytes = session.createBytesMessage();
            bytes.writeBytes(new byte[] {0, 1, (byte) 255});
            producer.send(bytes);

            MapMessage map = session.createMapMessage();
            map.setJMSType("map");
            map.setLong("total", 99);
            producer.send(map);

            Session other = compressing.createSession(false, Session.AUTO_ACKNOWLEDGE);
            other.createProducer(producer.getDestination()).send(other.createTextMessage("compressed ".repeat(50)));
        } finally {
            plain.close();
            compressing.close();
        }
    }

    /** Prepares a branch that consumes the message in its "in" queue and sends one to its "out" queue. */
    private static void prepareBranch(String address, String part, String name) throws Exception {
        XATransactionId branch = new XATransactionId();
        branch.setFormatId(7);
        branch.setGlobalTransactionId(part.getBytes(StandardCharsets.UTF_8));
        branch.setBranchQualifier(name.getBytes(StandardCharsets.UTF_8));
        String queues = part + ".xa." + name;

        XAConnection connection = new ActiveMQXAConnectionFactory(address).createXAConnection();
        try {
            connection.start();
            XASession session = connection.createXASession();
            XAResource resource = session.getXAResource();
            resource.start(branch, XAResource.TMNOFLAGS);
            if (session.createConsumer(session.createQueue(queues + ".in")).receive(20_000) == null) {
                throw new IllegalStateException("no message in " + queues + ".in");
            }
            session.createProducer(session.createQueue(queues + ".out")).send(session.createTextMessage("output"));
            resource.end(branch, XAResource.TMSUCCESS);
            resource.prepare(branch);
        } finally {
            connection.close();
        }
    }
}
