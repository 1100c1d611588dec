import jakarta.jms.Connection;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.MessageConsumer;
import jakarta.jms.Session;
import jakarta.jms.Topic;
import java.time.LocalTime;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * One run of an application: it sends at a steady rate, drains its destinations, closes, and collects what remains.
 *
 * <p>No new messages arrive while a connection is down, so the work does not depend on how long a broker takes to restart.
 */
final class Application {
    private static final int SECONDS_BEFORE_RESTART = 2;
    /** Longer than the seven attempts, one second apart, that ActiveMQ's client makes with one message. */
    private static final int IDLE_SECONDS = 12;
    private static final int REPLY_SECONDS = 4;
    private static final int COLLECT_SECONDS = 2;
    private static final int LIMIT_SECONDS = 60;
    private static final long POLL_MILLIS = 250;

    interface Action {
        void run() throws Exception;
    }

    final Shape shape;
    final String name;
    final String address;
    final Tally tally;
    final Senders senders;
    private final List<Link> links = new ArrayList<>();
    private final List<Receiver> receivers = new ArrayList<>();
    private final List<Thread> loops = new ArrayList<>();
    private int sent;

    Application(Shape shape, String name, String address, boolean expectsRestart) throws JMSException {
        this.shape = shape;
        this.name = name;
        this.address = address;
        tally = new Tally(shape);
        String clientId = shape.isDurable() ? name : null;
        links.add(new Link(Provider.connect(address, shape.prefetch(), shape.isXa()), clientId, expectsRestart));
        if (!shape.sharesConnection()) {
            links.add(new Link(Provider.connect(address, -1, shape.isXa()), null, expectsRestart));
        }
        for (int i = 0; i < shape.sessions(); i++) {
            receivers.add(new Receiver(this, links.get(0), i));
        }
        senders = new Senders(this, links.get(links.size() - 1));
        if (!shape.replies().equals("none")) {
            // Every session of an XA connection needs a transaction manager.
            if (shape.isXa()) {
                links.add(new Link(Provider.connect(address, -1, false), null, expectsRestart));
            }
            senders.receiveReplies(links.get(links.size() - 1));
        }
    }

    Destination destination(Session session, int index) throws JMSException {
        String destination = name + "." + index % shape.destinations();
        return shape.isDurable() ? session.createTopic(destination) : session.createQueue(destination);
    }

    MessageConsumer consumer(Session session, int index) throws JMSException {
        Destination destination = destination(session, index);
        return shape.isDurable()
                ? session.createDurableSubscriber((Topic) destination, "subscription-" + index)
                : session.createConsumer(destination);
    }

    void start() throws JMSException {
        for (Receiver receiver : receivers) {
            receiver.start();
        }
    }

    /** Counts {@code busy} down when it is time for the restart, and returns when the application has reconnected. */
    void sendUntilRestart(CountDownLatch busy, CountDownLatch restarted) throws InterruptedException {
        while (sent < SECONDS_BEFORE_RESTART * shape.rate()) {
            sendNext();
        }
        busy.countDown();
        while (breaks() == 0 && restarted.getCount() > 0) {
            sendNext();
        }
        restarted.await();
        long start = Clock.millis();
        await(() -> links.stream().allMatch(link -> link.reconnections() > 0) || hasPassed(start, LIMIT_SECONDS));
    }

    /** Sends the measured traffic, and returns the outcome as JSON. */
    String finish(int trafficSeconds) throws JMSException, InterruptedException {
        long start = Clock.millis();
        for (int i = 0; i < trafficSeconds * shape.rate(); i++) {
            await(() -> links.stream().allMatch(Link::isUp) || hasPassed(start, LIMIT_SECONDS));
            sendNext();
        }
        senders.threads.shutdown();
        await(() -> isDone() || hasPassed(start, LIMIT_SECONDS));
        int breaks = breaks();
        close();
        collectRemaining();
        return tally.toJson(breaks, start);
    }

    private void sendNext() throws InterruptedException {
        senders.submit(sent++);
        Thread.sleep(1000 / shape.rate());
    }

    /** Whether everything has been sent, and has either arrived or is no longer expected. */
    private boolean isDone() {
        if (!senders.threads.isTerminated()) {
            return false;
        }
        int patience = tally.missing() > 0 ? IDLE_SECONDS : tally.unanswered() > 0 ? REPLY_SECONDS : 0;
        return hasPassed(tally.lastActivity(), patience);
    }

    private int breaks() {
        return links.stream().mapToInt(Link::breaks).sum();
    }

    /** Runs the action again and again in a thread of its own, until the application closes. */
    void repeat(Action action) {
        Thread thread = new Thread(() -> {
            while (!tally.isClosing()) {
                if (!attempt("poll", action)) {
                    attempt("pause", () -> Thread.sleep(POLL_MILLIS));
                }
            }
        });
        loops.add(thread);
        thread.start();
    }

    /** Lets the current units of work end first, as a container does. */
    private void close() throws InterruptedException {
        tally.beginClosing();
        senders.threads.shutdownNow();
        long start = Clock.millis();
        await(() -> loops.stream().noneMatch(Thread::isAlive) || hasPassed(start, IDLE_SECONDS));
        for (Link link : links) {
            Thread closing = new Thread(() -> attempt("close", link.connection::close));
            closing.start();
            closing.join(TimeUnit.SECONDS.toMillis(LIMIT_SECONDS));
        }
    }

    /** Takes what a new instance of the application would receive. A missing message gets more time to appear. */
    private void collectRemaining() throws JMSException, InterruptedException {
        Connection connection = reconnect();
        try {
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            for (int i = 0; i < shape.destinations(); i++) {
                consumer(session, i).setMessageListener(message -> attempt("collect", () -> {
                    int number = message.getIntProperty("number");
                    tally.remained(number);
                    log("collect", number + " with delivery count " + message.getIntProperty("JMSXDeliveryCount"));
                }));
            }
            connection.start();
            long start = Clock.millis();
            await(() -> hasPassed(start, tally.missing() == 0 ? COLLECT_SECONDS : IDLE_SECONDS));
        } finally {
            connection.close();
        }
    }

    /** A busy ActiveMQ may still hold the client id of a connection that has closed. ReplicaMQ gets one attempt. */
    private Connection reconnect() throws JMSException, InterruptedException {
        long start = Clock.millis();
        while (true) {
            Connection connection = Provider.connect(address, -1, false);
            try {
                if (shape.isDurable()) {
                    connection.setClientID(name);
                }
                return connection;
            } catch (JMSException refusal) {
                attempt("close", connection::close);
                boolean isIdInUse = String.valueOf(refusal.getMessage()).contains("already connected");
                if (!isIdInUse || !Boolean.getBoolean("releasesClientIdsLate") || hasPassed(start, LIMIT_SECONDS)) {
                    throw refusal;
                }
                log("reconnect", refusal);
                Thread.sleep(POLL_MILLIS);
            }
        }
    }

    /** Records the failure of a unit of work. The one that a restart interrupts may fail on any broker. */
    void failed(Channel channel, String activity, Exception failure) {
        boolean isCounted = shape.isTransactional() && !channel.mayHaveMetRestart() && !tally.isClosing();
        if (isCounted) {
            tally.commitFailed();
        }
        log(isCounted ? activity + " (counted)" : activity, failure);
    }

    /** Returns false, and logs the cause, if the action throws. */
    boolean attempt(String activity, Action action) {
        try {
            action.run();
            return true;
        } catch (Exception failure) {
            log(activity, failure);
            return false;
        }
    }

    private void log(String activity, Object event) {
        System.err.println(LocalTime.now() + " " + name + " " + activity + ": " + event);
    }

    private static boolean hasPassed(long since, int seconds) {
        return Clock.millis() - since >= TimeUnit.SECONDS.toMillis(seconds);
    }

    private static void await(BooleanSupplier condition) throws InterruptedException {
        while (!condition.getAsBoolean()) {
            Thread.sleep(POLL_MILLIS);
        }
    }
}
