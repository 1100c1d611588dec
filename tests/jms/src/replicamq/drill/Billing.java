package replicamq.drill;

import java.util.ArrayList;
import java.util.List;
import javax.jms.IllegalStateException;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.apache.activemq.ActiveMQSession;

/**
 * Turns orders into invoices, several per local transaction.
 *
 * <p>When a connection breaks, ActiveMQ's client empties its prefetch buffer on another thread. A receive that comes first gets a stale
 * order, which the client keeps across rollbacks and later delivers a second time, with any broker. Billing detects this and replaces its
 * consumer. {@link OrderCheck} fails the drill if that happens at any other time.
 */
final class Billing implements Worker.Step {
    private final Session session;
    private final Queue orders;
    private final MessageProducer invoices;
    private final OrderCheck check;
    private MessageConsumer consumer;

    Billing(Session session, String from, String to, OrderCheck check) throws JMSException {
        this.session = session;
        this.check = check;
        ((ActiveMQSession) session).getConnection().addTransportListener(check);
        orders = session.createQueue(from);
        consumer = session.createConsumer(orders);
        invoices = session.createProducer(session.createQueue(to));
    }

    @Override
    public void run() throws JMSException {
        List<Integer> received = new ArrayList<>();
        try {
            while (received.size() < Drill.TRANSACTION) {
                Message order = consumer.receive(Drill.POLL_MS);
                if (order == null) {
                    break;
                }
                invoices.send(order);
                int position = position(order);
                if (!check.isInSequence(position, received)) {
                    replaceConsumer();
                    return;
                }
                received.add(position);
            }
            session.commit();
            check.committed(received);
        } catch (IllegalStateException interrupted) {
            // The client refuses to send in a transaction that received messages before a failover.
            session.rollback();
        }
    }

    /** Closing discards the client's copies, and returns the orders to the broker. */
    private void replaceConsumer() throws JMSException {
        consumer.close();
        session.rollback();
        consumer = session.createConsumer(orders);
    }

    /** The text of an order is BATCH/PART. */
    private static int position(Message order) throws JMSException {
        String[] numbers = ((TextMessage) order).getText().split("/");
        return Integer.parseInt(numbers[0]) * Drill.TRANSACTION + Integer.parseInt(numbers[1]);
    }
}
