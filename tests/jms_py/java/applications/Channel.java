import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import jakarta.jms.XAConnection;
import jakarta.jms.XASession;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** A session that does units of work in one acknowledgement mode. For XA, it is also the transaction manager. */
final class Channel {
    private static final int COMMIT_ATTEMPTS = 5;

    private record Branch(byte[] getGlobalTransactionId, byte[] getBranchQualifier, int getFormatId) implements Xid {}

    final Session session;
    private final Shape shape;
    private final String mode;
    private final Link link;
    private final XAResource resource;
    private final Map<Destination, MessageProducer> producers = new HashMap<>();
    private Xid branch;
    private boolean isBranchActive;
    private int reconnectionsAtBegin;

    Channel(Shape shape, String mode, Link link) throws JMSException {
        this.shape = shape;
        this.mode = mode;
        this.link = link;
        session = switch (mode) {
            case "xa" -> ((XAConnection) link.connection).createXASession();
            case "transacted" -> link.connection.createSession(true, Session.SESSION_TRANSACTED);
            case "client" -> link.connection.createSession(false, Session.CLIENT_ACKNOWLEDGE);
            case "individual" -> link.connection.createSession(false, Provider.INDIVIDUAL_ACKNOWLEDGE);
            case "dups_ok" -> link.connection.createSession(false, Session.DUPS_OK_ACKNOWLEDGE);
            default -> link.connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        };
        resource = mode.equals("xa") ? ((XASession) session).getXAResource() : null;
    }

    /** Returns a cached producer. With a null destination, it is the anonymous one that a pool keeps for each session. */
    MessageProducer producer(Destination destination) throws JMSException {
        if (!producers.containsKey(destination)) {
            producers.put(destination, session.createProducer(destination));
        }
        return producers.get(destination);
    }

    void begin() throws XAException {
        reconnectionsAtBegin = link.reconnections();
        if (resource != null) {
            branch = new Branch(UUID.randomUUID().toString().getBytes(), new byte[] {1}, 1);
            resource.start(branch, XAResource.TMNOFLAGS);
            isBranchActive = true;
        }
    }

    /** Whether the unit of work began before the restart was over. A call can fail before the client reports the break. */
    boolean mayHaveMetRestart() {
        return link.expectsRestart && reconnectionsAtBegin == 0;
    }

    /** Whether the connection may have been down at some time since {@link #begin}. */
    boolean wasInterrupted() {
        return mayHaveMetRestart() || link.breaks() > reconnectionsAtBegin;
    }

    void commit(List<Message> received) throws JMSException, XAException {
        switch (mode) {
            case "xa" -> commitBranch();
            case "transacted" -> session.commit();
            case "client" -> {
                if (!received.isEmpty()) {
                    received.get(received.size() - 1).acknowledge();
                }
            }
            case "individual" -> {
                for (Message message : received) {
                    message.acknowledge();
                }
            }
            default -> {}
        }
    }

    private void commitBranch() throws XAException {
        isBranchActive = false;
        resource.end(branch, XAResource.TMSUCCESS);
        if (!shape.isTwoPhase()) {
            resource.commit(branch, true);
        } else if (resource.prepare(branch) == XAResource.XA_OK) {
            commitPrepared();
        }
        branch = null;
    }

    /** The decision is final, so a failed call is repeated, as a manager's recovery would do. */
    private void commitPrepared() throws XAException {
        Xid prepared = branch;
        branch = null;
        for (int attempt = 1; ; attempt++) {
            try {
                resource.commit(prepared, false);
                return;
            } catch (XAException failure) {
                if (failure.errorCode == XAException.XAER_NOTA && wasInterrupted()) {
                    return;
                }
                if (attempt == COMMIT_ATTEMPTS) {
                    throw failure;
                }
            }
        }
    }

    void rollback() throws JMSException, XAException {
        switch (mode) {
            case "xa" -> rollbackBranch();
            case "transacted" -> session.rollback();
            case "client", "individual" -> session.recover();
            default -> {}
        }
    }

    private void rollbackBranch() throws XAException {
        Xid ended = branch;
        branch = null;
        try {
            if (isBranchActive) {
                isBranchActive = false;
                resource.end(ended, XAResource.TMFAIL);
            }
        } finally {
            if (ended != null) {
                resource.rollback(ended);
            }
        }
    }
}
