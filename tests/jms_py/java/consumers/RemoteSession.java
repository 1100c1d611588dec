import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageProducer;
import jakarta.jms.Topic;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Timer;
import java.util.TimerTask;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQMessageConsumer;
import org.apache.activemq.ActiveMQSession;
import org.apache.activemq.command.ActiveMQDestination;
import org.apache.activemq.command.TransactionInfo;
import org.apache.activemq.thread.Scheduler;

/**
 * A connection with one session, driven step by step by remote_session.py.
 *
 * <p>A request is a line of tab-separated fields: the session's name, an operation and its arguments. The response is {@code ok} or
 * {@code error}, a tab, and the result.
 */
public final class RemoteSession {
    private static final int TIMEOUT_SECONDS = 60;

    private final ActiveMQConnection connection;
    private final ActiveMQSession session;
    private final MessageProducer producer;
    private final Trace trace;
    private final Mode mode;
    private final List<Message> batch = new ArrayList<>();
    private final BlockingQueue<TimerTask> heldRedeliveries = new LinkedBlockingQueue<>();
    private final BlockingQueue<Message> heard = new LinkedBlockingQueue<>();
    private final BlockingQueue<Boolean> listenerSucceeds = new LinkedBlockingQueue<>();
    private ActiveMQMessageConsumer consumer;
    private volatile boolean holdsNextRedelivery;
    private volatile boolean isClosing;

    private RemoteSession(String name, String url, Mode mode) throws Exception {
        this.mode = mode;
        connection = Trace.connect(url, name);
        trace = connection.getTransport().narrow(Trace.class);
        session = mode.createSession(connection);
        producer = session.createProducer(null);
        replaceRedeliveryTimer();
    }

    public static void main(String[] arguments) {
        Map<String, RemoteSession> sessions = new HashMap<>();
        for (Scanner input = new Scanner(System.in); input.hasNextLine();) {
            List<String> fields = List.of(input.nextLine().split("\t", -1));
            String name = fields.get(0);
            try {
                Object result = "";
                if (fields.get(1).equals("open")) {
                    sessions.put(name, new RemoteSession(name, fields.get(2), Mode.valueOf(fields.get(3))));
                } else {
                    result = sessions.get(name).execute(fields.get(1), fields.subList(2, fields.size()));
                }
                System.out.println("ok\t" + result);
            } catch (Exception exception) {
                exception.printStackTrace();
                System.out.println("error\t" + exception.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    private Object execute(String operation, List<String> arguments) throws Exception {
        return switch (operation) {
            case "send" -> send(arguments);
            case "receive" -> receive();
            case "finish" -> finish();
            // A busy listener holds the buffer's lock, and its messages wait in the session instead.
            case "prefetched" -> consumer.getMessageListener() == null ? consumer.getMessageSize() : 0;
            case "dispatches" -> trace.dispatches.get();
            case "errors" -> trace.errors.get();
            case "interruptions" -> trace.interruptions.get();
            default -> {
                perform(operation, arguments);
                yield "";
            }
        };
    }

    private void perform(String operation, List<String> arguments) throws Exception {
        switch (operation) {
            case "subscribe" -> subscribe(destination(arguments.get(0)), arguments.get(1));
            case "listen" -> consumer.setMessageListener(this::onMessage);
            case "abandon" -> abandon();
            case "hold-next-redelivery" -> holdsNextRedelivery = true;
            case "redeliver" -> heldRedeliveries.poll(TIMEOUT_SECONDS, TimeUnit.SECONDS).run();
            case "round-trip" -> session.createTemporaryQueue();
            case "stop" -> connection.stop();
            case "finish-during-expiry" -> finishDuringExpiry();
            case "abandon-during-expiry" -> abandonDuringExpiry();
            case "close" -> close();
            default -> throw new IllegalArgumentException(operation);
        }
    }

    private static Destination destination(String address) {
        return ActiveMQDestination.createDestination(address, ActiveMQDestination.QUEUE_TYPE);
    }

    private void subscribe(Destination destination, String selector) throws JMSException {
        consumer = (ActiveMQMessageConsumer) (destination instanceof Topic topic
                ? session.createDurableSubscriber(topic, "durable", selector, false)
                : session.createConsumer(destination, selector));
    }

    /** The arguments are destination, label, size, priority and time to live. Returns the message id. */
    private String send(List<String> arguments) throws JMSException {
        Message message = session.createTextMessage("x".repeat(Integer.parseInt(arguments.get(2))));
        message.setJMSCorrelationID(arguments.get(1));
        int priority = Integer.parseInt(arguments.get(3));
        producer.send(destination(arguments.get(0)), message, DeliveryMode.PERSISTENT, priority, Long.parseLong(arguments.get(4)));
        return message.getJMSMessageID();
    }

    /** Returns an empty string if no message arrives soon. */
    private String receive() throws JMSException, InterruptedException {
        Message message = consumer.getMessageListener() == null ? consumer.receive(100) : heard.poll(100, TimeUnit.MILLISECONDS);
        if (message == null) {
            return "";
        }
        batch.add(message);
        return String.join("\t", message.getJMSCorrelationID(), message.getJMSMessageID(),
                message.getJMSDestination().toString(), String.valueOf(message.getJMSRedelivered()));
    }

    /** The listener works on its message until the test finishes or abandons it. */
    private void onMessage(Message message) {
        boolean isTooLate = isClosing;
        heard.add(message);
        try {
            if (isTooLate || !listenerSucceeds.take()) {
                throw new IllegalStateException("the listener abandons its message");
            }
        } catch (InterruptedException exception) {
            throw new IllegalStateException(exception);
        }
    }

    /** Returns false if the commit failed. */
    private boolean finish() throws JMSException {
        List<Message> messages = List.copyOf(batch);
        batch.clear();
        if (consumer.getMessageListener() != null) {
            listenerSucceeds.add(true);
        } else if (mode == Mode.TRANSACTED) {
            try {
                session.commit();
            } catch (JMSException exception) {
                Trace.log(connection.getClientID(), "commit failed: " + exception);
                return false;
            }
        } else {
            for (Message message : mode == Mode.INDIVIDUAL ? messages : messages.subList(0, 1)) {
                message.acknowledge();
            }
        }
        return true;
    }

    private void abandon() throws JMSException {
        batch.clear();
        if (consumer.getMessageListener() != null) {
            listenerSucceeds.add(false);
        } else if (mode == Mode.TRANSACTED) {
            session.rollback();
        } else {
            session.recover();
        }
    }

    /** Starts the connection, and finishes the batch while the client still lists a message that arrived expired as delivered. */
    private void finishDuringExpiry() throws Exception {
        CompletableFuture<Void> reported = new CompletableFuture<>();
        CompletableFuture<Void> finished = new CompletableFuture<>();
        trace.afterAcknowledgement = ack -> {
            if (ack.isExpiredAck()) {
                reported.complete(null);
                finished.join();
            }
        };
        connection.start();
        try {
            reported.get(TIMEOUT_SECONDS, TimeUnit.SECONDS);
            finish();
        } finally {
            finished.complete(null);
        }
    }

    /** Rolls back, and starts the connection so that a message that arrived expired begins the next transaction meanwhile. */
    private void abandonDuringExpiry() throws JMSException {
        CompletableFuture<Void> begun = new CompletableFuture<>();
        CompletableFuture<Void> abandoned = new CompletableFuture<>();
        trace.afterTransactionStep = step -> {
            if (step.getType() == TransactionInfo.BEGIN) {
                begun.complete(null);
                abandoned.join();
                return;
            }
            try {
                connection.start();
            } catch (JMSException exception) {
                begun.completeExceptionally(exception);
            }
            begun.orTimeout(TIMEOUT_SECONDS, TimeUnit.SECONDS).join();
        };
        try {
            abandon();
        } finally {
            trace.afterTransactionStep = step -> { };
            abandoned.complete(null);
        }
    }

    private void close() throws JMSException {
        isClosing = true;
        listenerSucceeds.add(false);
        connection.close();
    }

    /** Lets a test decide when a redelivery delay ends. Other redeliveries keep the client's own delay. */
    private void replaceRedeliveryTimer() throws ReflectiveOperationException {
        Method getScheduler = ActiveMQConnection.class.getDeclaredMethod("getScheduler");
        getScheduler.setAccessible(true);
        Field timer = Scheduler.class.getDeclaredField("timer");
        timer.setAccessible(true);
        Object scheduler = getScheduler.invoke(connection);
        ((Timer) timer.get(scheduler)).cancel();
        timer.set(scheduler, new Timer(true) {
            @Override
            public void schedule(TimerTask task, long delay) {
                if (holdsNextRedelivery) {
                    holdsNextRedelivery = false;
                    heldRedeliveries.add(task);
                } else {
                    super.schedule(task, delay);
                }
            }
        });
    }
}
