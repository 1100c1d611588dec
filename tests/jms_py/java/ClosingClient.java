import jakarta.jms.JMSException;
import jakarta.jms.Session;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.command.Command;
import org.apache.activemq.command.ConnectionId;
import org.apache.activemq.command.LocalTransactionId;
import org.apache.activemq.command.MessageAck;
import org.apache.activemq.command.TransactionInfo;
import org.apache.activemq.transport.DefaultTransportListener;

/** Sends, in a fixed order, the commands of listener threads that race with close(), and prints each outcome. */
public final class ClosingClient {
    public static void main(String[] arguments) throws JMSException {
        var connection = (ActiveMQConnection) new ActiveMQConnectionFactory(arguments[0]).createConnection();
        Session session = connection.createSession(true, Session.SESSION_TRANSACTED);
        session.createProducer(session.createQueue("closing")).send(session.createMessage());
        connection.addTransportListener(new DefaultTransportListener() {
            @Override
            public void transportInterupted() {
                System.out.println("disconnected");
                Runtime.getRuntime().halt(1);
            }
        });
        ConnectionId id = connection.getConnectionInfo().getConnectionId();
        request(connection, "rollback without an id", new TransactionInfo(id, null, TransactionInfo.ROLLBACK));
        request(connection, "removal", connection.getConnectionInfo().createRemoveCommand());
        connection.asyncSendPacket(new MessageAck());
        var transaction = new LocalTransactionId(id, 1);
        request(connection, "commit", new TransactionInfo(id, transaction, TransactionInfo.COMMIT_ONE_PHASE));
        request(connection, "rollback", new TransactionInfo(id, transaction, TransactionInfo.ROLLBACK));
        connection.close();
        System.out.println("closed");
    }

    private static void request(ActiveMQConnection connection, String name, Command command) {
        try {
            connection.syncSendPacket(command);
            System.out.println(name + " confirmed");
        } catch (JMSException refusal) {
            System.out.println(name + " refused");
        }
    }
}
