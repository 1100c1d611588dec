package replicamq.soak;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import javax.jms.BytesMessage;
import javax.jms.Connection;
import javax.jms.ConnectionFactory;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.Session;

/** A thread that takes steps at a limited rate, and prints the events that tests/support/ledger.py describes. */
final class Workload extends Thread {
    /** Takes some steps on new connections. It is called again when it returns or throws. */
    interface Steps {
        void run(Workload workload) throws JMSException, InterruptedException;
    }

    private static final int OFFSETS = 4096;
    private static final long RETRY_MILLISECONDS = 300;
    /** Random, so that compression does not hide it from the disk. */
    private static final byte[] FILLER = new byte[2 << 20];

    static {
        new Random(0).nextBytes(FILLER);
    }

    private final ConnectionFactory factory;
    private final long periodNanoseconds;
    private final Steps steps;
    private final List<Connection> connections = new ArrayList<>();
    private long due = System.nanoTime();
    private int sent;
    /** Set when no further messages may enter the ledger. */
    volatile boolean isDraining;
    boolean isSubscribed;

    Workload(String name, ConnectionFactory factory, double perSecond, Steps steps) {
        super(name);
        this.factory = factory;
        this.periodNanoseconds = (long) (1e9 / perSecond);
        this.steps = steps;
    }

    @Override
    public void run() {
        try {
            while (true) {
                try {
                    steps.run(this);
                } catch (JMSException exception) {
                    retry(exception);
                }
                for (Connection connection : connections) {
                    try {
                        connection.close();
                    } catch (JMSException exception) {
                        retry(exception);
                    }
                }
                connections.clear();
            }
        } catch (InterruptedException | RuntimeException exception) {
            report("violation", exception);
            exception.printStackTrace();
        }
    }

    /** A session on a new connection, which is closed when the steps end. The client id may be null. */
    Session connect(String clientId, int mode) throws JMSException {
        Connection connection = factory.createConnection();
        connections.add(connection);
        if (clientId != null) {
            connection.setClientID(clientId);
        }
        connection.start();
        return connection.createSession(mode == Session.SESSION_TRANSACTED, mode);
    }

    /** Waits until the next step is due. Lost time is not made up. */
    void endStep(boolean hasProgressed) throws InterruptedException {
        if (hasProgressed) {
            report("progress", "");
        }
        long now = System.nanoTime();
        due = Math.max(due + periodNanoseconds, now);
        sleep((due - now) / 1_000_000);
    }

    Message create(Session session, int size) throws JMSException {
        BytesMessage message = session.createBytesMessage();
        message.setIntProperty("number", ++sent);
        message.setIntProperty("size", size);
        message.writeBytes(FILLER, sent % OFFSETS, size);
        return message;
    }

    void confirmed(Message message) throws JMSException {
        report("confirmed", message.getIntProperty("number"));
    }

    /** Call this before acknowledging the message. */
    void received(Message message) throws JMSException {
        int number = message.getIntProperty("number");
        byte[] body = new byte[(int) ((BytesMessage) message).getBodyLength()];
        ((BytesMessage) message).readBytes(body);
        int offset = number % OFFSETS;
        if (Arrays.equals(body, 0, body.length, FILLER, offset, offset + message.getIntProperty("size"))) {
            report("received", number);
        } else {
            report("violation", "corrupt body of message " + number);
        }
    }

    private void retry(JMSException exception) throws InterruptedException {
        report("retry", exception);
        sleep(RETRY_MILLISECONDS);
    }

    private void report(String event, Object detail) {
        System.out.println(getName() + " " + event + " " + detail.toString().replaceAll("\\R", " "));
    }
}
