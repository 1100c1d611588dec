import java.nio.charset.StandardCharsets;
import javax.jms.MessageProducer;
import javax.jms.XAConnection;
import javax.jms.XASession;
import javax.transaction.xa.XAResource;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.command.XATransactionId;

/**
 * Prepares XA branches that are large enough for the broker to stage their sends. format_6.py runs it.
 *
 * <p>Usage: {@code RecordStaged ADDRESS PART SENDS PADDING BRANCH...}
 */
public final class RecordStaged {
    public static void main(String[] arguments) throws Exception {
        String part = arguments[1];
        int sends = Integer.parseInt(arguments[2]);
        String padding = " ".repeat(Integer.parseInt(arguments[3]));
        XAConnection connection = new ActiveMQXAConnectionFactory(arguments[0]).createXAConnection();
        try {
            for (int index = 4; index < arguments.length; index++) {
                prepareBranch(connection.createXASession(), part, arguments[index], sends, padding);
            }
        } finally {
            connection.close();
        }
    }

    private static void prepareBranch(XASession session, String part, String name, int sends, String padding)
            throws Exception {
        XATransactionId branch = new XATransactionId();
        branch.setFormatId(7);
        branch.setGlobalTransactionId(part.getBytes(StandardCharsets.UTF_8));
        branch.setBranchQualifier(name.getBytes(StandardCharsets.UTF_8));

        XAResource resource = session.getXAResource();
        resource.start(branch, XAResource.TMNOFLAGS);
        MessageProducer producer = session.createProducer(session.createQueue(part + ".xa." + name));
        for (int number = 0; number < sends; number++) {
            producer.send(session.createTextMessage(number + padding));
        }
        resource.end(branch, XAResource.TMSUCCESS);
        resource.prepare(branch);
    }
}
