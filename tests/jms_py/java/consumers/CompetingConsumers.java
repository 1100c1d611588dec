import jakarta.jms.Connection;
import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import org.apache.activemq.command.ActiveMQQueue;

/**
 * The application of the competing-consumers drill: {@code CompetingConsumers URL PREFIX SEED}.
 *
 * <p>It answers the input lines {@code progress} and {@code settle} with {@code true}, or with {@code false} after a timeout. At the end
 * of the input it prints a summary of each ledger, and a line that starts with {@code FAULT} for each violation.
 */
public final class CompetingConsumers {
    private static final long TIMEOUT_MS = 90_000;
    private static final int STAY_MS_MAX = 12_000;
    private static final int ABSENCE_MS_MAX = 1000;
    private static final String END = "end";

    private interface Task {
        void run(Random random) throws JMSException;
    }

    private interface Reader {
        void read(Message message) throws JMSException;
    }

    final Destination receipts;
    private final Destination deadLetters;
    private final String url;
    private final String prefix;
    private final Random seeds;
    private final Map<String, Flow> flows = new LinkedHashMap<>();
    private final List<Thread> application = new ArrayList<>();
    private final List<String> faults = new CopyOnWriteArrayList<>();
    private final CountDownLatch ending = new CountDownLatch(1);
    private Map<Flow, Integer> finishesBeforeRound = Map.of();
    private volatile boolean isSettling;

    private CompetingConsumers(String url, String prefix, long seed) {
        this.url = url;
        this.prefix = prefix;
        seeds = new Random(seed + prefix.hashCode());
        receipts = new ActiveMQQueue(prefix + ".receipts");
        deadLetters = new ActiveMQQueue(prefix + ".dead");
    }

    public static void main(String[] arguments) {
        try {
            new CompetingConsumers(arguments[0], arguments[1], Long.parseLong(arguments[2])).run();
            System.exit(0);
        } catch (Exception exception) {
            exception.printStackTrace(System.out);
            System.exit(1);
        }
    }

    boolean isEnding() {
        return ending.getCount() == 0;
    }

    boolean isSettling() {
        return isSettling;
    }

    /** Returns early when the drill ends. */
    void pause(long milliseconds) {
        try {
            ending.await(milliseconds, TimeUnit.MILLISECONDS);
        } catch (InterruptedException exception) {
            Thread.currentThread().interrupt();
        }
    }

    void fail(String actor, Exception exception) {
        faults.add(actor + " exception: " + exception);
        exception.printStackTrace();
    }

    private void run() throws JMSException, InterruptedException {
        startApplication();
        Connection auditor = connectAuditor(prefix + ".auditor");
        List<Thread> audits = startAudits(auditor);
        for (Scanner input = new Scanner(System.in); input.hasNextLine();) {
            System.out.println(input.nextLine().equals("settle") ? settle() : awaitProgress());
        }
        ending.countDown();
        join(application);
        join(flows.values().stream().map(flow -> start(flow.name(), random -> readLeftOvers(flow))).toList());
        sendEnd(auditor, receipts);
        sendEnd(auditor, deadLetters);
        join(audits);
        for (Flow flow : flows.values()) {
            System.out.println(flow.ledger().summary());
            faults.addAll(flow.ledger().faults());
        }
        faults.forEach(fault -> System.out.println("FAULT " + fault));
    }

    private void startApplication() throws JMSException {
        for (Mode mode : Mode.values()) {
            String name = mode.name().toLowerCase(Locale.ROOT);
            startConsumers(addFlow("queue." + name), mode);
            startConsumers(addFlow("durable." + name, Flow.Trait.DURABLE), mode);
        }
        startConsumers(addFlow("queue.forwarding", Flow.Trait.RECEIPTS), Mode.TRANSACTED);
        startConsumers(addFlow("durable.forwarding", Flow.Trait.DURABLE, Flow.Trait.RECEIPTS), Mode.TRANSACTED);
        startConsumers(addFlow("queue.prioritized"), Mode.values());
        startConsumers(addFlow("queue.failing", Flow.Trait.FAILING), Mode.TRANSACTED, Mode.CLIENT, Mode.INDIVIDUAL);
        startConsumers(addFlow("durable.failing", Flow.Trait.DURABLE, Flow.Trait.FAILING), Mode.TRANSACTED, Mode.AUTO);
        Connection producers = Trace.connect(url, prefix + ".producers");
        for (Flow flow : flows.values()) {
            application.add(start(flow.name() + "-producer", random -> flow.produce(this, producers, random)));
        }
    }

    private Flow addFlow(String suffix, Flow.Trait... traits) {
        String name = prefix + "." + suffix;
        flows.put(name, new Flow(name, Set.of(traits), new Ledger(name)));
        return flows.get(name);
    }

    /** A queue has a resident connection with one session, a visiting connection, and a connection with two sessions. */
    private void startConsumers(Flow flow, Mode... modes) throws JMSException {
        if (flow.has(Flow.Trait.DURABLE)) {
            Connection connection = Trace.connect(url, flow.name());
            flow.subscribe(Mode.CLIENT.createSession(connection));
            connection.close();
        } else {
            Connection resident = Trace.connect(url, flow.name() + "-resident");
            Connection shared = Trace.connect(url, flow.name() + "-shared");
            repeat(flow, random -> new Worker(this, flow, pick(modes, random), resident, random).run(false, Long.MAX_VALUE));
            repeat(flow, random -> new Worker(this, flow, pick(modes, random), shared, random).run(true, Long.MAX_VALUE));
            repeat(flow, random -> new Worker(this, flow, pick(modes, random), shared, random).run(false, random.nextInt(STAY_MS_MAX)));
        }
        repeat(flow, random -> {
            Connection connection = Trace.connect(url, flow.name());
            Mode mode = pick(modes, random);
            // With automatic acknowledgement, only a listener can fail.
            boolean asListener = random.nextBoolean() || mode.isAutomatic() && flow.has(Flow.Trait.FAILING);
            new Worker(this, flow, mode, connection, random).run(asListener, random.nextInt(STAY_MS_MAX));
            connection.close();
        });
    }

    private static Mode pick(Mode[] modes, Random random) {
        return modes[random.nextInt(modes.length)];
    }

    private void repeat(Flow flow, Task visit) {
        application.add(start(flow.name() + "-consumer", random -> {
            while (!isEnding()) {
                visit.run(random);
                pause(random.nextInt(ABSENCE_MS_MAX));
            }
        }));
    }

    /** Waits until half of the flows finish a message in this round, and all have done so in this round or the previous one. */
    private boolean awaitProgress() {
        Map<Flow, Integer> previous = finishesBeforeRound;
        finishesBeforeRound = new HashMap<>();
        for (Flow flow : flows.values()) {
            // A failing message may block its flow across many kills.
            if (!flow.has(Flow.Trait.FAILING)) {
                finishesBeforeRound.put(flow, flow.ledger().finishes());
            }
        }
        if (await(() -> idleSince(previous).isEmpty() && idleSince(finishesBeforeRound).size() <= finishesBeforeRound.size() / 2)) {
            return true;
        }
        idleSince(finishesBeforeRound).forEach(flow -> faults.add(flow.name() + " stalled"));
        return false;
    }

    private static List<Flow> idleSince(Map<Flow, Integer> finishes) {
        return finishes.keySet().stream().filter(flow -> flow.ledger().finishes() == finishes.get(flow)).toList();
    }

    /** Waits for every message sent so far. Consumers stay meanwhile, because leaving would release a stalled message. */
    private boolean settle() {
        isSettling = true;
        Set<String> due = new HashSet<>();
        flows.values().forEach(flow -> due.addAll(flow.ledger().pending()));
        boolean isSettled = await(() -> flows.values().stream().allMatch(flow -> Collections.disjoint(due, flow.ledger().pending())));
        flows.values().forEach(flow -> flow.ledger().overdue(due));
        isSettling = false;
        return isSettled;
    }

    private boolean await(BooleanSupplier condition) {
        long deadline = System.nanoTime() + TIMEOUT_MS * 1_000_000;
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() > deadline) {
                return false;
            }
            pause(50);
        }
        return true;
    }

    /** Unlike the application, an auditor must see every delivery. */
    private Connection connectAuditor(String name) throws JMSException {
        return Trace.connect(url + "?jms.checkForDuplicates=false", name);
    }

    private List<Thread> startAudits(Connection auditor) {
        Set<String> seen = new HashSet<>();
        Reader receipt = message -> {
            if (seen.add(message.getJMSMessageID())) {
                String labels = ((TextMessage) message).getText();
                Trace.log("auditor", "receipt " + labels);
                List.of(labels.split(" ")).forEach(label -> ledgerOf(label).receipt(label));
            }
        };
        Reader deadLetter = message -> {
            String label = message.getJMSCorrelationID();
            ledgerOf(label).deadLetter(label, String.valueOf(message.getStringProperty("dlqDeliveryFailureCause")));
        };
        return List.of(
                start("receipts", random -> readToEnd(Mode.INDIVIDUAL.createSession(auditor).createConsumer(receipts), receipt)),
                start("dead-letters", random -> readToEnd(Mode.INDIVIDUAL.createSession(auditor).createConsumer(deadLetters), deadLetter)));
    }

    private Ledger ledgerOf(String label) {
        return flows.get(label.split("#")[0]).ledger();
    }

    private void readLeftOvers(Flow flow) throws JMSException {
        Connection connection = connectAuditor(flow.name());
        sendEnd(connection, flow.destination());
        readToEnd(flow.subscribe(Mode.INDIVIDUAL.createSession(connection)), message -> flow.ledger().leftOver(message.getJMSCorrelationID()));
    }

    private static void sendEnd(Connection connection, Destination destination) throws JMSException {
        Session session = Mode.AUTO.createSession(connection);
        Message end = session.createMessage();
        end.setJMSType(END);
        session.createProducer(destination).send(end, DeliveryMode.PERSISTENT, 0, 0);
    }

    private static void readToEnd(MessageConsumer consumer, Reader reader) throws JMSException {
        for (Message message = consumer.receive(); !END.equals(message.getJMSType()); message = consumer.receive()) {
            reader.read(message);
            message.acknowledge();
        }
    }

    private Thread start(String name, Task task) {
        Random random = new Random(seeds.nextLong());
        Thread thread = new Thread(() -> {
            try {
                task.run(random);
            } catch (JMSException | RuntimeException exception) {
                fail(name, exception);
            }
        }, name);
        thread.start();
        return thread;
    }

    private void join(List<Thread> threads) throws InterruptedException {
        long deadline = System.nanoTime() + TIMEOUT_MS * 1_000_000;
        for (Thread thread : threads) {
            TimeUnit.NANOSECONDS.timedJoin(thread, deadline - System.nanoTime());
            if (thread.isAlive()) {
                faults.add(thread.getName() + " hangs: " + List.of(thread.getStackTrace()));
            }
        }
    }
}
