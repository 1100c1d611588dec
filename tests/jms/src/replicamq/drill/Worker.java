package replicamq.drill;

import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.Session;
import javax.jms.TransactionRolledBackException;
import javax.transaction.xa.XAException;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Does the same thing again and again, on a connection and in a thread of its own, until it is told to stop. */
final class Worker extends Thread {
    /** One message, or one transaction of them. */
    interface Step {
        void run() throws JMSException, XAException;
    }

    /** Makes the step, with what it needs of the session. */
    interface Job {
        Step on(Session session) throws JMSException;
    }

    private final Connection connection;
    private final Step step;
    private volatile boolean stopped;
    private volatile boolean failed;

    /** The connection is the worker's from now on. */
    Worker(String name, Connection connection, Step step) {
        super(name);
        this.connection = connection;
        this.step = step;
        start();
    }

    /** The mode is one of Session's. */
    static Worker at(String broker, String name, int mode, Job job) throws JMSException {
        Connection connection = new ActiveMQConnectionFactory(broker).createConnection();
        connection.setClientID(name);
        connection.start();
        return new Worker(name, connection, job.on(connection.createSession(mode == Session.SESSION_TRANSACTED, mode)));
    }

    @Override
    public void run() {
        try {
            while (!stopped) {
                try {
                    step.run();
                } catch (TransactionRolledBackException again) {
                    // What a failover may do to a transaction: its messages come again.
                    continue;
                }
            }
            connection.close();
        } catch (JMSException | XAException exception) {
            failed = true;
            Drill.reportFailure(getName() + ": " + exception);
            exception.printStackTrace(System.out);
        }
    }

    /** Lets it finish what it is at. False if something went wrong. */
    boolean end() throws InterruptedException {
        stopped = true;
        join();
        return !failed;
    }
}
