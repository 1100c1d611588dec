import jakarta.jms.Connection;
import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.Session;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** The sending half of an application. As in a web server, each message takes a thread and a session from a pool. */
final class Senders {
    private static final int LEAVE_SECONDS = 30;

    final ExecutorService threads;
    private final Application application;
    private final Shape shape;
    private final Link link;
    private final BlockingQueue<Channel> idle = new LinkedBlockingQueue<>();
    private final Map<Integer, CountDownLatch> departures = new ConcurrentHashMap<>();
    private Destination replyQueue;

    Senders(Application application, Link link) throws JMSException {
        this.application = application;
        this.shape = application.shape;
        this.link = link;
        threads = Executors.newFixedThreadPool(shape.sessions());
        for (int i = 0; i < shape.sessions() && !shape.pooling().equals("connection"); i++) {
            idle.add(open());
        }
    }

    private Channel open() throws JMSException {
        Channel channel = new Channel(shape, shape.isTransactional() ? shape.mode() : "auto", link);
        channel.producer(producerTarget(channel));
        return channel;
    }

    /** A pool's producers are anonymous, and so is one that sends to several destinations. */
    private Destination producerTarget(Channel channel) throws JMSException {
        boolean isAnonymous = shape.pooling().equals("sessions") || shape.destinations() > 1;
        return isAnonymous ? null : application.destination(channel.session, 0);
    }

    /** Gives every later message a temporary reply queue on this connection. */
    void receiveReplies(Link owner) throws JMSException {
        Session session = owner.connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        replyQueue = session.createTemporaryQueue();
        var consumer = session.createConsumer(replyQueue);
        // A connection without prefetch allows no listener.
        application.repeat(() -> {
            Message reply = consumer.receive(Receiver.POLL_MILLIS);
            if (reply != null) {
                application.tally.answered(reply.getIntProperty("number"));
            }
        });
    }

    /** A send that fails is not repeated. Its message may or may not arrive. */
    void submit(int number) {
        threads.execute(() -> application.attempt("send", () -> {
            if (shape.requesterLeaves(number)) {
                requestAndLeave(number);
            } else {
                send(number);
            }
        }));
    }

    private void send(int number) throws Exception {
        Channel pooled = idle.poll();
        Channel channel = pooled == null ? open() : pooled;
        boolean isReusable = !shape.pooling().equals("connection");
        try {
            channel.begin();
            Message message = message(channel.session, number, replyQueue);
            Destination target = producerTarget(channel);
            if (target == null) {
                Destination destination = application.destination(channel.session, number);
                channel.producer(null).send(destination, message, DeliveryMode.PERSISTENT, shape.priority(number), 0);
            } else {
                channel.producer(target).send(message, DeliveryMode.PERSISTENT, shape.priority(number), 0);
            }
            channel.commit(List.of());
            application.tally.confirmed(number);
        } catch (Exception failure) {
            application.failed(channel, "send", failure);
            isReusable &= application.attempt("rollback", channel::rollback);
        }
        if (isReusable) {
            idle.add(channel);
        } else {
            channel.session.close();
        }
    }

    private void requestAndLeave(int number) throws JMSException {
        CountDownLatch departure = new CountDownLatch(1);
        departures.put(number, departure);
        Connection connection = Provider.connect(application.address, -1, false);
        try {
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            Message request = message(session, number, session.createTemporaryQueue());
            session.createProducer(application.destination(session, number))
                    .send(request, DeliveryMode.PERSISTENT, shape.priority(number), 0);
            application.tally.confirmed(number);
        } finally {
            application.attempt("leave", connection::close);
            application.tally.noteActivity();
            departure.countDown();
        }
    }

    /** Makes the work on a request outlast its requester, if that one leaves. */
    void awaitDeparture(int number) throws InterruptedException {
        CountDownLatch departure = departures.get(number);
        if (departure != null) {
            departure.await(LEAVE_SECONDS, TimeUnit.SECONDS);
        }
    }

    private Message message(Session session, int number, Destination replyTo) throws JMSException {
        Message message = session.createTextMessage("order " + number);
        message.setStringProperty("program", Applications.ID);
        message.setStringProperty("application", application.name);
        message.setIntProperty("number", number);
        message.setJMSReplyTo(replyTo);
        return message;
    }
}
