import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Session;
import org.apache.activemq.ActiveMQSession;

/** A session's acknowledgement mode. */
enum Mode {
    AUTO(Session.AUTO_ACKNOWLEDGE),
    DUPS_OK(Session.DUPS_OK_ACKNOWLEDGE),
    CLIENT(Session.CLIENT_ACKNOWLEDGE),
    INDIVIDUAL(ActiveMQSession.INDIVIDUAL_ACKNOWLEDGE),
    TRANSACTED(Session.SESSION_TRANSACTED);

    private final int code;

    Mode(int code) {
        this.code = code;
    }

    ActiveMQSession createSession(Connection connection) throws JMSException {
        return (ActiveMQSession) connection.createSession(this == TRANSACTED, code);
    }

    boolean isAutomatic() {
        return this == AUTO || this == DUPS_OK;
    }
}
