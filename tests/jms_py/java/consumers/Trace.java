import jakarta.jms.JMSException;
import java.io.IOException;
import java.time.LocalTime;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.command.ConnectionError;
import org.apache.activemq.command.MessageAck;
import org.apache.activemq.command.MessageDispatch;
import org.apache.activemq.command.MessageId;
import org.apache.activemq.command.TransactionInfo;
import org.apache.activemq.transport.Transport;
import org.apache.activemq.transport.TransportFilter;

/** Logs a connection's deliveries and acknowledgements to standard error. A message's label is its correlation id. */
final class Trace extends TransportFilter {
    private static final DateTimeFormatter TIME = DateTimeFormatter.ofPattern("HH:mm:ss.SSS");
    private static final List<String> ACK_TYPES =
            List.of("delivered", "poison", "standard", "redelivered", "individual", "unmatched", "expired");

    /** How many standard acknowledgements the current thread has sent. */
    static final ThreadLocal<Integer> STANDARD_ACKS = ThreadLocal.withInitial(() -> 0);

    private final String name;
    private final Map<String, String> labels = new ConcurrentHashMap<>();
    /** Runs on the thread that has just sent the acknowledgement. */
    volatile Consumer<MessageAck> afterAcknowledgement = ack -> { };
    /** Runs on the thread that has just begun a transaction, or received the response to its end. */
    volatile Consumer<TransactionInfo> afterTransactionStep = step -> { };
    final AtomicInteger errors = new AtomicInteger();
    final AtomicInteger dispatches = new AtomicInteger();
    final AtomicInteger interruptions = new AtomicInteger();

    private Trace(Transport next, String name) {
        super(next);
        this.name = name;
    }

    /** Returns a started connection whose client id is {@code name}. */
    static ActiveMQConnection connect(String url, String name) throws JMSException {
        ActiveMQConnection connection = (ActiveMQConnection) new ActiveMQConnectionFactory(url) {
            @Override
            protected Transport createTransport() throws JMSException {
                return new Trace(super.createTransport(), name);
            }
        }.createConnection();
        connection.setClientID(name);
        connection.start();
        return connection;
    }

    static void log(String actor, String event) {
        System.err.println(TIME.format(LocalTime.now(ZoneOffset.UTC)) + " " + actor + " " + event);
    }

    @Override
    public void onCommand(Object command) {
        if (command instanceof MessageDispatch dispatch && dispatch.getMessage() != null && dispatch.getMessage().getCorrelationId() != null) {
            MessageId id = dispatch.getMessage().getMessageId();
            dispatches.incrementAndGet();
            labels.put(id.toString(), dispatch.getMessage().getCorrelationId());
            log(name + "/" + dispatch.getConsumerId().getSessionId(), "dispatch " + describe(id)
                    + " redeliveries=" + dispatch.getRedeliveryCounter() + " as " + id.getProducerId() + ":" + id.getProducerSequenceId());
        } else if (command instanceof ConnectionError error) {
            log(name, "connection error: " + error.getException());
            errors.incrementAndGet();
        }
        super.onCommand(command);
    }

    @Override
    public void oneway(Object command) throws IOException {
        if (command instanceof MessageAck ack) {
            String cause = ack.getPoisonCause() == null ? "" : " " + ack.getPoisonCause().getMessage();
            log(name + "/" + ack.getConsumerId().getSessionId(), "ack " + ACK_TYPES.get(ack.getAckType()) + " "
                    + describe(ack.getFirstMessageId()) + " to " + describe(ack.getLastMessageId()) + " count=" + ack.getMessageCount() + cause);
            if (ack.isStandardAck()) {
                STANDARD_ACKS.set(STANDARD_ACKS.get() + 1);
            }
            super.oneway(ack);
            afterAcknowledgement.accept(ack);
        } else {
            super.oneway(command);
            afterSending(command);
        }
    }

    @Override
    public Object request(Object command) throws IOException {
        Object response = super.request(command);
        afterSending(command);
        return response;
    }

    private void afterSending(Object command) {
        if (command instanceof TransactionInfo step) {
            afterTransactionStep.accept(step);
        }
    }

    @Override
    public void transportInterupted() {
        log(name, "connection interrupted");
        super.transportInterupted();
        interruptions.incrementAndGet();
    }

    @Override
    public void transportResumed() {
        log(name, "connection established");
        super.transportResumed();
    }

    private String describe(MessageId id) {
        return id == null ? "none" : labels.get(id.toString()) + "@" + Long.toHexString(id.getBrokerSequenceId());
    }
}
