import javax.jms.Connection;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.Queue;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.command.ActiveMQMessage;

/** Sends JMSXUserID as a header field and as a property, and prints the values that a consumer with the given selector reads. */
public class SendUserIds {
    public static void main(String[] arguments) throws Exception {
        Connection connection = new ActiveMQConnectionFactory(arguments[0]).createConnection();
        try {
            connection.start();
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            Queue queue = session.createQueue("open.users");
            MessageConsumer consumer = session.createConsumer(queue, arguments[1]);
            ActiveMQMessage field = (ActiveMQMessage) session.createMessage();
            field.setUserID("ann");
            Message property = session.createMessage();
            property.setStringProperty("JMSXUserID", "bob");
            for (Message message : new Message[] {field, property}) {
                session.createProducer(queue).send(message);
                System.out.println(consumer.receive(30_000).getStringProperty("JMSXUserID"));
            }
        } finally {
            connection.close();
        }
    }
}
