import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Random;
import org.apache.activemq.ActiveMQMessageConsumer;
import org.apache.activemq.ActiveMQSession;

/** One session of the drill's application, from joining to leaving. It finishes or abandons messages in random batches. */
final class Worker {
    private static final int BATCH_MAX = 6;
    private static final int ABANDON_ONE_IN = 12;
    private static final int POLL_MS = 300;

    private final CompetingConsumers drill;
    private final Flow flow;
    private final Mode mode;
    private final Random random;
    private final String name;
    private final ActiveMQSession session;
    private final MessageConsumer consumer;
    private final MessageProducer receipts;
    private final List<Message> batch = new ArrayList<>();
    private final List<String> labels = new ArrayList<>();
    private boolean isListener;
    private boolean isDetached;
    private volatile boolean mustResubscribe;

    Worker(CompetingConsumers drill, Flow flow, Mode mode, Connection connection, Random random) throws JMSException {
        this.drill = drill;
        this.flow = flow;
        this.mode = mode;
        this.random = random;
        session = mode.createSession(connection);
        consumer = flow.subscribe(session);
        receipts = flow.has(Flow.Trait.RECEIPTS) ? session.createProducer(drill.receipts) : null;
        name = connection.getClientID() + "/" + ((ActiveMQMessageConsumer) consumer).getConsumerId().getSessionId();
    }

    /** Consumes for about {@code stayMs}, and closes the session. A listener stops its whole connection first. */
    void run(boolean asListener, long stayMs) throws JMSException {
        isListener = asListener;
        Trace.log(name, "session opened: " + mode + (isListener ? " listener" : " receiver"));
        if (isListener) {
            consumer.setMessageListener(this::onMessage);
        }
        long joined = System.nanoTime();
        while (!drill.isEnding() && !isDetached
                && (drill.isSettling() ? !mustResubscribe : (System.nanoTime() - joined) / 1_000_000 < stayMs)) {
            if (isListener) {
                drill.pause(POLL_MS);
            } else {
                poll();
            }
        }
        if (isListener) {
            session.getConnection().stop();
        }
        synchronized (this) {
            if (!flow.ledger().tryAbandon(labels)) {
                finish();
            }
            Trace.log(name, "session closes with " + labels);
        }
        session.close();
    }

    private void poll() throws JMSException {
        Message message = consumer.receive(POLL_MS);
        if (message != null) {
            process(message);
        } else if (!batch.isEmpty()) {
            finish();
        }
    }

    private synchronized void onMessage(Message message) {
        try {
            process(message);
        } catch (JMSException exception) {
            drill.fail(name, exception);
        }
    }

    private void process(Message message) throws JMSException {
        String label = message.getJMSCorrelationID();
        Trace.log(name, "receive " + label + " deliveries=" + message.getIntProperty("JMSXDeliveryCount"));
        batch.add(message);
        labels.add(label);
        // The work is slow enough that a kill usually finds open batches and prefetched messages.
        drill.pause(drill.isSettling() ? 0 : random.nextInt(flow.has(Flow.Trait.DURABLE) ? 60 : 250));
        boolean isSingle = mode.isAutomatic() || flow.has(Flow.Trait.FAILING) || drill.isSettling();
        if (!isSingle && batch.size() <= random.nextInt(BATCH_MAX)) {
            return;
        }
        boolean canAbandon = (isListener || !mode.isAutomatic()) && !drill.isSettling();
        if (flow.ledger().isFailing(label) || canAbandon && random.nextInt(ABANDON_ONE_IN) == 0 && flow.ledger().tryAbandon(labels)) {
            abandon();
        } else {
            finish();
        }
    }

    private void abandon() throws JMSException {
        Trace.log(name, "abandon " + labels);
        clear();
        switch (mode) {
            case TRANSACTED -> session.rollback();
            case CLIENT, INDIVIDUAL -> session.recover();
            default -> {
                // In this mode the client neither redelivers the message nor tells the broker.
                mustResubscribe = mode == Mode.DUPS_OK && flow.has(Flow.Trait.DURABLE);
                throw new IllegalStateException("the listener abandons its message");
            }
        }
    }

    private void finish() throws JMSException {
        if (mode == Mode.CLIENT) {
            batch.get(0).acknowledge();
        } else if (mode == Mode.INDIVIDUAL) {
            Collections.shuffle(batch, random);
            for (Message message : batch) {
                message.acknowledge();
            }
        }
        if (mode != Mode.TRANSACTED || commit()) {
            Trace.log(name, "finish " + labels);
            labels.forEach(flow.ledger()::finished);
        }
        clear();
    }

    private boolean commit() throws JMSException {
        try {
            if (receipts != null) {
                receipts.send(session.createTextMessage(String.join(" ", labels)));
            }
            int acknowledgements = Trace.STANDARD_ACKS.get();
            session.commit();
            // The client's transaction state is not thread-safe. Discarding a message that arrives expired, on the
            // session's thread, can detach a receiver from all later transactions. No broker can see those commits.
            if (!isListener && Trace.STANDARD_ACKS.get() == acknowledgements) {
                Trace.log(name, "the client committed " + labels + " without acknowledging");
                labels.forEach(flow.ledger()::unacknowledged);
                isDetached = true;
            }
            labels.forEach(label -> flow.ledger().committed(label, receipts != null));
            return true;
        } catch (JMSException exception) {
            Trace.log(name, "commit of " + labels + " failed: " + exception);
            if (receipts == null && exception.toString().contains("completion in doubt")) {
                labels.forEach(flow.ledger()::inDoubt);
            }
            session.rollback();
            return false;
        }
    }

    private void clear() {
        batch.clear();
        labels.clear();
    }
}
