package replicamq.drill;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import javax.jms.InvalidDestinationException;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.TemporaryQueue;
import javax.jms.TextMessage;
import javax.jms.Topic;
import javax.jms.TransactionRolledBackException;

/**
 * Programs that send and receive over {@code failover:}, while somebody kills one master after another, and a ledger at the end:
 * {@code Drill BROKERS MASTER [BOOK...]}. Some know the first master's address alone: it has to tell them of the others. For each line on
 * the standard input it answers with one, once everybody has sent and received some more. When the input ends it finishes, and its exit
 * status is 0 if nothing is lost and nothing came twice without the mark, in all books but those that are named, and every transaction
 * is whole.
 */
public final class Drill {
    static final long POLL_MS = 100;
    static final int TRANSACTION = 5;

    private static final String QUEUES = "drill.";
    private static final int MORE = 20;
    private static final int AT_ONCE = 10;
    private static final long PATIENCE_MS = 60_000;
    private static final long ANSWER_MS = 2_000;
    /** The client hides nothing that it gets twice: the broker alone has to know what it has. */
    private static final String SEES_ALL = "&jms.checkForDuplicates=false";

    private final String usual;
    private final String brokers;
    private final String master;
    private final Map<String, Book> books = new LinkedHashMap<>();
    private final List<Worker> producers = new ArrayList<>();
    private final List<Worker> consumers = new ArrayList<>();
    private final OrderCheck orderCheck = new OrderCheck();
    /** Batches of which their producer was told that they are rolled back, which may also mean that nobody knows. */
    private final List<Integer> doubtful = Collections.synchronizedList(new ArrayList<>());

    private Drill(String brokers, String master) {
        usual = brokers;
        this.brokers = brokers + SEES_ALL;
        this.master = master + SEES_ALL;
    }

    public static void main(String[] arguments) throws Exception {
        Drill drill = new Drill(arguments[0], arguments[1]);
        List<String> unjudged = List.of(arguments).subList(2, arguments.length);
        drill.queue("automatic", Session.AUTO_ACKNOWLEDGE, drill.brokers + "&randomize=false&backup=true");
        drill.queue("client", Session.CLIENT_ACKNOWLEDGE, drill.brokers + "&priorityBackup=true");
        drill.queue("pulled", Session.AUTO_ACKNOWLEDGE, drill.brokers + "&jms.prefetchPolicy.all=0");
        drill.queue("usual", Session.AUTO_ACKNOWLEDGE, drill.usual);
        drill.answered();
        drill.durable();
        drill.transacted();
        drill.twoPhase();
        boolean good = drill.follow(new BufferedReader(new InputStreamReader(System.in))) && drill.finish();
        System.exit(drill.tell(unjudged) && good ? 0 : 1);
    }

    /** The runner repeats these lines in its summary. */
    static void reportFailure(String reason) {
        System.out.println("Failed: " + reason);
    }

    private Book book(String name) {
        return books.computeIfAbsent(name, ignored -> new Book());
    }

    private static Worker.Step producing(Session session, MessageProducer producer, Book book) {
        int[] number = {0};
        return () -> {
            String text = "" + number[0]++;
            producer.send(session.createTextMessage(text));
            book.sent(text);
        };
    }

    /** Where the acknowledgement is the client's it is for several at once: a kill then finds some that come again. */
    private static Worker.Step consuming(MessageConsumer consumer, Book book) {
        int[] number = {0};
        return () -> {
            Message message = consumer.receive(POLL_MS);
            if (message != null) {
                book.received(message);
                if (++number[0] % AT_ONCE == 0) {
                    message.acknowledge();
                }
            }
        };
    }

    private void producer(String address, String queue, Book book) throws JMSException {
        producers.add(Worker.at(address, queue + " producer", Session.AUTO_ACKNOWLEDGE,
                session -> producing(session, session.createProducer(session.createQueue(QUEUES + queue)), book)));
    }

    private void consumer(String address, String queue, int mode, Book book) throws JMSException {
        consumers.add(Worker.at(address, queue + " consumer", mode,
                session -> consuming(session.createConsumer(session.createQueue(QUEUES + queue)), book)));
    }

    private void queue(String name, int mode, String address) throws JMSException {
        consumer(address, name, mode, book(name));
        producer(address, name, book(name));
    }

    /** Questions, each with an answer by a temporary queue, which is there for who is back before its owner. */
    private void answered() throws JMSException {
        Book book = book("answered");
        consumers.add(Worker.at(brokers, "answering", Session.AUTO_ACKNOWLEDGE, session -> {
            MessageConsumer questions = session.createConsumer(session.createQueue(QUEUES + "questions"));
            MessageProducer producer = session.createProducer(null);
            return () -> {
                Message question = questions.receive(POLL_MS);
                if (question != null) {
                    try {
                        producer.send(question.getJMSReplyTo(), session.createTextMessage(((TextMessage) question).getText()));
                    } catch (InvalidDestinationException gone) {
                        book.refused();
                    }
                }
            };
        }));
        producers.add(Worker.at(brokers, "asking", Session.AUTO_ACKNOWLEDGE, session -> asking(session, book)));
    }

    /** Asks again where no answer comes: it is in memory alone, and goes down with the master. */
    private static Worker.Step asking(Session session, Book book) throws JMSException {
        MessageProducer producer = session.createProducer(session.createQueue(QUEUES + "questions"));
        TemporaryQueue answers = session.createTemporaryQueue();
        MessageConsumer consumer = session.createConsumer(answers);
        int[] number = {0};
        return () -> {
            String text = "" + number[0];
            Message question = session.createTextMessage(text);
            question.setJMSReplyTo(answers);
            producer.send(question);
            Message answer = consumer.receive(ANSWER_MS);
            while (answer != null && !((TextMessage) answer).getText().equals(text)) {
                // That of a question that was asked twice.
                answer = consumer.receive(ANSWER_MS);
            }
            if (answer != null) {
                book.sent(text);
                book.received(answer);
                number[0]++;
            }
        };
    }

    private void durable() throws JMSException {
        Book book = book("durable");
        consumers.add(Worker.at(master, "subscriber", Session.AUTO_ACKNOWLEDGE, session -> {
            Topic topic = session.createTopic("durable");
            return consuming(session.createDurableSubscriber(topic, "drill"), book);
        }));
        producers.add(Worker.at(master, "publisher", Session.AUTO_ACKNOWLEDGE,
                session -> producing(session, session.createProducer(session.createTopic("durable")), book)));
    }

    /** Orders come in transactions of several, and are exchanged for invoices in others. */
    private void transacted() throws JMSException {
        Book book = book("transacted");
        producers.add(Worker.at(brokers, "orders", Session.SESSION_TRANSACTED, session -> ordering(session, book)));
        consumers.add(Worker.at(brokers, "billing", Session.SESSION_TRANSACTED,
                session -> new Billing(session, QUEUES + "orders", QUEUES + "invoices", orderCheck)));
        consumer(brokers, "invoices", Session.CLIENT_ACKNOWLEDGE, book);
    }

    private Worker.Step ordering(Session session, Book book) throws JMSException {
        MessageProducer producer = session.createProducer(session.createQueue(QUEUES + "orders"));
        int[] batch = {0};
        return () -> {
            int number = batch[0]++;
            try {
                for (int part = 0; part < TRANSACTION; part++) {
                    producer.send(session.createTextMessage(number + "/" + part));
                }
                session.commit();
            } catch (TransactionRolledBackException exception) {
                doubtful.add(number);
                throw exception;
            }
            for (int part = 0; part < TRANSACTION; part++) {
                book.sent(number + "/" + part);
            }
        };
    }

    private void twoPhase() throws JMSException {
        Book book = book("two-phase");
        producer(brokers, "requests", book);
        consumers.add(Manager.at(brokers, QUEUES + "requests", QUEUES + "responses"));
        consumer(brokers, "responses", Session.AUTO_ACKNOWLEDGE, book);
    }

    /** False if somebody does not get on any more. */
    private boolean follow(BufferedReader input) throws IOException, InterruptedException {
        while (input.readLine() != null) {
            for (Map.Entry<String, Book> book : books.entrySet()) {
                if (!book.getValue().awaitMore(MORE, PATIENCE_MS)) {
                    reportFailure(String.format("%s: stuck for %d s", book.getKey(), PATIENCE_MS / 1000));
                    return false;
                }
            }
            System.out.println("more");
        }
        return true;
    }

    private boolean finish() throws InterruptedException {
        boolean good = true;
        for (Worker producer : producers) {
            good &= producer.end();
        }
        for (Book book : books.values()) {
            book.awaitRest(PATIENCE_MS);
        }
        for (Worker consumer : consumers) {
            good &= consumer.end();
        }
        return good;
    }

    /** Prints the ledger. */
    private boolean tell(List<String> unjudged) {
        boolean good = true;
        for (Map.Entry<String, Book> book : books.entrySet()) {
            String line = String.format("%-11s %s", book.getKey(), book.getValue());
            if (book.getValue().isGood() || unjudged.contains(book.getKey())) {
                System.out.println(line);
            } else {
                reportFailure(line);
                good = false;
            }
        }
        if (orderCheck.violations().isEmpty() || unjudged.contains("transacted")) {
            System.out.println(orderCheck);
        } else {
            reportFailure(orderCheck.toString());
            good = false;
        }
        long torn = List.copyOf(doubtful).stream().filter(this::isTorn).count();
        System.out.printf("transactions whose producer was left in doubt: %d, torn: %d%n", doubtful.size(), torn);
        if (torn > 0) {
            reportFailure(torn + " transaction(s) arrived in part");
        }
        return good && torn == 0;
    }

    private boolean isTorn(int batch) {
        int came = 0;
        for (int part = 0; part < TRANSACTION; part++) {
            came += book("transacted").hasReceived(batch + "/" + part) ? 1 : 0;
        }
        return came != 0 && came != TRANSACTION;
    }
}
