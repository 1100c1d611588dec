import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CyclicBarrier;
import javax.jms.*;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.command.ActiveMQDestination;

/** Sends or receives one message on each of many connections at once: {@code send|receive URL PREFIX KIND CLIENTS BYTES}. */
public final class Transfers {
    private static final int WAIT_MS = 600_000;
    private static final int ENTRY_BYTES = 16 << 10;

    private final String kind;
    private final byte[] bytes;
    private final String text;

    private Transfers(String kind, int size) {
        this.kind = kind;
        text = "abcdefghijklmnopqrstuvwxyz".repeat(size / 26 + 1).substring(0, size);
        bytes = text.getBytes(StandardCharsets.US_ASCII);
    }

    public static void main(String[] arguments) throws Exception {
        Transfers transfers = new Transfers(arguments[3], Integer.parseInt(arguments[5]));
        CyclicBarrier start = new CyclicBarrier(Integer.parseInt(arguments[4]));
        List<Thread> threads = new ArrayList<>();
        for (int number = 0; number < start.getParties(); number++) {
            Destination destination = ActiveMQDestination.createDestination(arguments[2] + number, ActiveMQDestination.QUEUE_TYPE);
            threads.add(new Thread(() -> {
                try {
                    transfers.run(arguments[0].equals("send"), arguments[1], destination, start);
                } catch (Throwable error) {
                    error.printStackTrace();
                    System.exit(1);
                }
            }));
        }
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
        System.exit(0);
    }

    @SuppressWarnings("deprecation")
    private void run(boolean sends, String url, Destination destination, CyclicBarrier start) throws Exception {
        ActiveMQConnection connection = (ActiveMQConnection) new ActiveMQConnectionFactory(url).createConnection();
        var udp = connection.getTransport().narrow(org.apache.activemq.transport.reliable.ReliableTransport.class);
        if (udp != null) {
            udp.setRequestTimeout(WAIT_MS);
        }
        connection.start();
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        Message message = sends ? create(session) : null;
        start.await();
        if (sends) {
            session.createProducer(destination).send(message);
        } else if (!isIntact(session.createConsumer(destination).receive(WAIT_MS))) {
            throw new AssertionError("the message of " + destination + " differs");
        }
        connection.close();
    }

    private Message create(Session session) throws JMSException {
        if (kind.equals("text")) {
            return session.createTextMessage(text);
        }
        if (kind.equals("bytes")) {
            BytesMessage message = session.createBytesMessage();
            message.writeBytes(bytes);
            return message;
        }
        MapMessage message = session.createMapMessage();
        String value = text.substring(0, ENTRY_BYTES);
        for (int index = 0; index < bytes.length / ENTRY_BYTES; index++) {
            message.setString("k" + index, value);
        }
        return message;
    }

    private boolean isIntact(Message message) throws JMSException {
        if (kind.equals("text")) {
            return text.equals(((TextMessage) message).getText());
        }
        if (kind.equals("bytes")) {
            byte[] received = new byte[(int) ((BytesMessage) message).getBodyLength()];
            ((BytesMessage) message).readBytes(received);
            return Arrays.equals(bytes, received);
        }
        String value = text.substring(0, ENTRY_BYTES);
        for (int index = 0; index < bytes.length / ENTRY_BYTES; index++) {
            if (!value.equals(((MapMessage) message).getString("k" + index))) {
                return false;
            }
        }
        return true;
    }
}
