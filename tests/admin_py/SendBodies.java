import java.util.Base64;
import java.util.Random;
import javax.jms.*;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Sends one message of each type to a queue, first plain and then compressed. Arguments: the broker's URL and the queue. */
public class SendBodies {
    public static void main(String[] arguments) throws Exception {
        // Random bytes stay large when they are compressed, so the broker stores this text in chunks.
        byte[] noise = new byte[900_000];
        new Random(1).nextBytes(noise);
        String large = "large " + Base64.getEncoder().encodeToString(noise);
        for (boolean isCompressed : new boolean[] {false, true}) {
            ActiveMQConnectionFactory factory = new ActiveMQConnectionFactory(arguments[0]);
            factory.setUseCompression(isCompressed);
            Connection connection = factory.createConnection();
            try {
                Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
                BytesMessage bytes = session.createBytesMessage();
                bytes.writeBytes(new byte[] {0, -1, 2});
                MapMessage map = session.createMapMessage();
                map.setDouble("price", 1.5);
                StreamMessage stream = session.createStreamMessage();
                stream.writeInt(7);
                stream.writeString("seven");
                Message[] messages = {
                    session.createTextMessage("a\0\u00e9\ud83c\udf55"), session.createTextMessage(large), bytes, map, stream,
                    session.createObjectMessage(42), session.createMessage(),
                };
                MessageProducer producer = session.createProducer(session.createQueue(arguments[1]));
                for (Message message : messages) {
                    producer.send(message);
                }
            } finally {
                connection.close();
            }
        }
    }
}
