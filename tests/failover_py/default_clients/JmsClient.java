import jakarta.jms.Connection;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.qpid.jms.JmsConnectionFactory;

/** Qpid JMS and ActiveMQ's client without options. test_default_clients.py describes the arguments and the output. */
public class JmsClient {
    public static void main(String[] arguments) throws Exception {
        String authority = "127.0.0.1:" + arguments[2];
        ConnectionFactory factory = arguments[0].equals("qpid")
                ? new JmsConnectionFactory("amqp://" + authority)
                : new ActiveMQConnectionFactory("tcp://" + authority);
        try (Connection connection = factory.createConnection()) {
            connection.start();
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            Queue queue = session.createQueue(arguments[3]);
            if (arguments[1].equals("receive")) {
                MessageConsumer consumer = session.createConsumer(queue);
                System.out.println("ready");
                while (consumer.receive() instanceof TextMessage message) {
                    System.out.println(message.getText());
                }
                return;
            }
            MessageProducer producer = session.createProducer(queue);
            for (int number = 0; number < Integer.parseInt(arguments[5]); number++) {
                String body = arguments[4] + "-" + number;
                producer.send(session.createTextMessage(body));
                System.out.println(body);
                Thread.sleep(5);
            }
        }
    }
}
