import jakarta.jms.Connection;
import jakarta.jms.DeliveryMode;
import jakarta.jms.JMSException;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Sends non-persistent messages to the queue that a listener on the same connection consumes, and prints how many never arrived. */
public final class OwnQueue {
    public static void main(String[] arguments) throws JMSException, InterruptedException {
        int count = Integer.parseInt(arguments[1]);
        Connection connection = new ActiveMQConnectionFactory(arguments[0]).createConnection();
        Session listening = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        Queue queue = listening.createQueue("own");
        CountDownLatch missing = new CountDownLatch(count);
        // The listener begins once the sender is ahead, so that its acknowledgements follow many blocked sends.
        Semaphore ahead = new Semaphore(0);
        listening.createConsumer(queue).setMessageListener(message -> {
            ahead.acquireUninterruptibly();
            missing.countDown();
        });
        connection.start();
        Session sending = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        MessageProducer producer = sending.createProducer(queue);
        producer.setDeliveryMode(DeliveryMode.NON_PERSISTENT);
        for (int number = 0; number < count; number++) {
            producer.send(sending.createTextMessage(Integer.toString(number)));
        }
        ahead.release(count);
        missing.await(Integer.parseInt(arguments[2]), TimeUnit.SECONDS);
        System.out.println(missing.getCount() + " missing");
        Runtime.getRuntime().halt(0);
    }
}
