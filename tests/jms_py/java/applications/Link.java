import jakarta.jms.Connection;
import jakarta.jms.JMSException;

/** A long-lived connection that counts its interruptions. */
final class Link {
    final Connection connection;
    final boolean expectsRestart;
    private int breaks;
    private int reconnections;

    Link(Connection connection, String clientId, boolean expectsRestart) throws JMSException {
        this.connection = connection;
        this.expectsRestart = expectsRestart;
        if (clientId != null) {
            connection.setClientID(clientId);
        }
        connection.start();
        Provider.watch(connection, this::interrupted, this::resumed);
    }

    private synchronized void interrupted() {
        breaks = reconnections + 1;
    }

    private synchronized void resumed() {
        reconnections = breaks;
    }

    synchronized int breaks() {
        return breaks;
    }

    synchronized int reconnections() {
        return reconnections;
    }

    synchronized boolean isUp() {
        return breaks == reconnections;
    }
}
