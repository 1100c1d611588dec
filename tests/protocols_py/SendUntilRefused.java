import java.util.ArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Usage: {@code SendUntilRefused URL QUEUE TOKEN}. Prints the number of sends and commits that returned. */
public final class SendUntilRefused {
    public static void main(String[] arguments) throws Exception {
        Connection connection = new ActiveMQConnectionFactory(arguments[0]).createConnection("", arguments[2]);
        var sessions = new ArrayList<Session>();
        for (int index = 0; index < 8; index++) {
            sessions.add(connection.createSession(index % 4 == 0, Session.AUTO_ACKNOWLEDGE));
        }
        var pool = Executors.newCachedThreadPool();
        var counts = sessions.stream().map(session -> pool.submit(() -> send(session, arguments[1]))).toList();
        int confirmed = 0;
        for (Future<Integer> count : counts) confirmed += count.get();
        System.out.println(confirmed);
        System.exit(0);
    }

    private static int send(Session session, String queue) {
        int confirmed = 0;
        try {
            var producer = session.createProducer(session.createQueue(queue));
            for (boolean isTransacted = session.getTransacted(); ; confirmed++) {
                producer.send(session.createMessage());
                if (isTransacted) session.commit();
            }
        } catch (JMSException refusal) {
            System.err.println(refusal);
            return confirmed;
        }
    }
}
