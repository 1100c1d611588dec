import jakarta.jms.Connection;
import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import jakarta.jms.Topic;
import java.util.Random;
import java.util.Set;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.command.ActiveMQTopic;

/** A queue or a durable subscription of the drill, with its producer and ledger. */
record Flow(String name, Set<Trait> traits, Ledger ledger) {
    enum Trait {
        DURABLE,
        /** Each transaction also sends a receipt, which shows whether it committed. */
        RECEIPTS,
        /** One message at a time always fails. There are no batches, because the client rejects a batch as a whole. */
        FAILING
    }

    private static final int BURST_MAX = 20;
    private static final int PAUSE_MS_MAX = 2500;
    private static final int BACKLOG_MAX = 40;

    boolean has(Trait trait) {
        return traits.contains(trait);
    }

    Destination destination() {
        return has(Trait.DURABLE) ? new ActiveMQTopic(name) : new ActiveMQQueue(name);
    }

    /** For a durable subscription, the connection's client id must be the flow's name. */
    MessageConsumer subscribe(Session session) throws JMSException {
        return destination() instanceof Topic topic ? session.createDurableSubscriber(topic, name) : session.createConsumer(destination());
    }

    void produce(CompetingConsumers drill, Connection connection, Random random) throws JMSException {
        Session session = Mode.AUTO.createSession(connection);
        MessageProducer producer = session.createProducer(destination());
        while (!drill.isEnding()) {
            int burst = ledger.pending().size() < BACKLOG_MAX && !drill.isSettling() ? 1 + random.nextInt(BURST_MAX) : 1;
            for (int sent = 0; sent < burst; sent++) {
                Ledger.Kind kind = random.nextInt(8) == 0 ? Ledger.Kind.EXPIRING : Ledger.Kind.SOUND;
                if (has(Trait.FAILING) && !drill.isSettling() && ledger.pending().stream().noneMatch(ledger::isFailing)) {
                    kind = Ledger.Kind.FAILING;
                }
                // Short lifetimes end on the way to the client, and long ones in its prefetch buffer.
                int lifetime = kind == Ledger.Kind.EXPIRING ? 1 + random.nextInt(random.nextBoolean() ? 20 : 1000) : 0;
                int priority = random.nextInt(3) == 0 ? random.nextInt(10) : Message.DEFAULT_PRIORITY;
                Message message = session.createTextMessage("x".repeat(1 << random.nextInt(12)));
                message.setJMSCorrelationID(ledger.add(kind));
                Trace.log("producer", "send " + message.getJMSCorrelationID() + " " + kind + " priority=" + priority + " ttl=" + lifetime);
                producer.send(message, DeliveryMode.PERSISTENT, priority, lifetime);
            }
            // While the drill settles, a trickle of messages lets listeners complete their open batches.
            drill.pause(random.nextInt(drill.isSettling() ? PAUSE_MS_MAX / 4 : PAUSE_MS_MAX));
        }
    }
}
