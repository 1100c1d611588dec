import jakarta.jms.*;
import java.util.ArrayList;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;

/** The JMS and AMQP clients of fleet.py. Arguments: the connection factory's class, its URL, and the users. */
public class Echo {
    private static final Semaphore STARTING = new Semaphore(4);
    private static final long PAUSE_SECONDS = Long.parseLong(System.getenv("ECHO_PAUSE_SECONDS"));

    public static void main(String[] arguments) throws Exception {
        var factory = (ConnectionFactory) Class.forName(arguments[0]).getConstructor(String.class).newInstance(arguments[1]);
        var clients = new ArrayList<Semaphore>();
        for (int index = 2; index < arguments.length; index++) {
            String user = arguments[index];
            STARTING.acquire();
            var wakeUps = new Semaphore(0);
            clients.add(wakeUps);
            new Thread(() -> run(factory, user, wakeUps)).start();
        }
        while (System.in.read() >= 0) clients.forEach(Semaphore::release);
    }

    private static void run(ConnectionFactory factory, String user, Semaphore wakeUps) {
        try {
            Connection connection = factory.createConnection(user, user + "-secret");
            connection.start();
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            Queue queue = session.createQueue("echo." + user);
            MessageProducer producer = session.createProducer(queue);
            MessageConsumer consumer = session.createConsumer(queue);
            STARTING.release();
            for (int number = 0; ; number++) {
                try {
                    producer.send(session.createTextMessage("" + number));
                    while (!((TextMessage) consumer.receive()).getText().equals("" + number)) report(user, "duplicate");
                    report(user, "ok");
                    wakeUps.tryAcquire(PAUSE_SECONDS, TimeUnit.SECONDS);
                } catch (JMSException error) {
                    report(user, error instanceof JMSSecurityException ? "refused" : "error");
                    Thread.sleep(1000);
                }
            }
        } catch (JMSException | InterruptedException error) {
            throw new RuntimeException(error);
        }
    }

    private static void report(String user, String event) {
        System.out.println(user + " " + event);
    }
}
