package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;
import javax.jms.JMSException;
import javax.jms.Queue;
import javax.jms.XAConnection;
import javax.jms.XASession;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.apache.activemq.ActiveMQXAConnectionFactory;
import org.apache.activemq.command.XATransactionId;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Transactions over several resources, which a transaction manager drives in two phases. */
class XaTest extends BrokerTest {
    private final XATransactionId branch = new XATransactionId();

    XaTest() {
        branch.setFormatId(17);
        branch.setGlobalTransactionId(UUID.randomUUID().toString().getBytes());
        // The client writes a byte below 16 with one digit, the broker with two.
        branch.setBranchQualifier(new byte[] {17});
    }

    private XASession xaSession() throws JMSException {
        XAConnection connection = keep(new ActiveMQXAConnectionFactory(BROKER).createXAConnection());
        connection.start();
        return connection.createXASession();
    }

    /** One message received and one sent, and the branch ended. */
    private XAResource moved(XASession session, String received, String sent) throws Exception {
        XAResource resource = session.getXAResource();
        resource.start(branch, XAResource.TMNOFLAGS);
        assertEquals(received, text(session.createConsumer(queue)));
        send(session, queue, sent);
        resource.end(branch, XAResource.TMSUCCESS);
        return resource;
    }

    private static boolean recovers(XAResource resource, Xid branch) throws XAException {
        return Arrays.asList(resource.recover(XAResource.TMSTARTRSCAN)).contains(branch);
    }

    @Test
    void two_phases() throws Exception {
        send(queue, "1");
        XAResource resource = moved(xaSession(), "1", "2");
        assertEquals(XAResource.XA_OK, resource.prepare(branch));
        resource.commit(branch, false);
        assertEquals(List.of("2"), waiting(queue));
        assertFalse(recovers(resource, branch));
    }

    @Test
    void one_phase() throws Exception {
        send(queue, "1");
        moved(xaSession(), "1", "2").commit(branch, true);
        assertEquals(List.of("2"), waiting(queue));
    }

    @Test
    void sessions_of_one_connection_work_in_it_together() throws Exception {
        Queue other = session().createQueue(name + ".other");
        send(queue, "1");
        send(other, "2");
        XAConnection connection = keep(new ActiveMQXAConnectionFactory(BROKER).createXAConnection());
        connection.start();
        XASession first = connection.createXASession();
        XASession second = connection.createXASession();
        XAResource resource = first.getXAResource();
        XAResource joined = second.getXAResource();
        assertTrue(resource.isSameRM(joined));
        resource.start(branch, XAResource.TMNOFLAGS);
        joined.start(branch, XAResource.TMJOIN);
        assertEquals("1", text(first.createConsumer(queue)));
        assertEquals("2", text(second.createConsumer(other)));
        resource.end(branch, XAResource.TMSUCCESS);
        send(second, queue, "3");
        joined.end(branch, XAResource.TMSUCCESS);
        assertEquals(XAResource.XA_OK, resource.prepare(branch));
        resource.commit(branch, false);
        connection.close();
        assertEquals(List.of("3"), waiting(queue));
        assertEquals(List.of(), waiting(other));
    }

    /** As the calls of one bean after the other, in one transaction of its container. */
    @Test
    void it_is_left_and_entered_again() throws Exception {
        XASession session = xaSession();
        XAResource resource = session.getXAResource();
        resource.start(branch, XAResource.TMNOFLAGS);
        send(session, queue, "1");
        resource.end(branch, XAResource.TMSUCCESS);
        resource.start(branch, XAResource.TMJOIN);
        send(session, queue, "2");
        resource.end(branch, XAResource.TMSUSPEND);
        resource.start(branch, XAResource.TMRESUME);
        send(session, queue, "3");
        resource.end(branch, XAResource.TMSUCCESS);
        assertEquals(XAResource.XA_OK, resource.prepare(branch));
        resource.commit(branch, false);
        assertEquals(List.of("1", "2", "3"), waiting(queue));
    }

    @Test
    void a_rollback_before_it_is_prepared() throws Exception {
        send(queue, "1");
        XASession session = xaSession();
        moved(session, "1", "2").rollback(branch);
        session.close();
        assertEquals(List.of("1"), waiting(queue));
    }

    @Test
    void a_prepared_branch_outlives_its_connection_and_is_committed_by_another() throws Exception {
        send(queue, "1");
        XASession session = xaSession();
        moved(session, "1", "2").prepare(branch);
        session.close();

        XAResource recovering = xaSession().getXAResource();
        assertTrue(recovers(recovering, branch));
        recovering.commit(branch, false);
        assertFalse(recovers(recovering, branch));
        assertEquals(List.of("2"), waiting(queue));
    }

    @Test
    void or_rolled_back_by_another() throws Exception {
        send(queue, "1");
        XASession session = xaSession();
        moved(session, "1", "2").prepare(branch);
        session.close();

        XAResource recovering = xaSession().getXAResource();
        recovering.rollback(branch);
        assertFalse(recovers(recovering, branch));
        assertEquals(List.of("1"), waiting(queue));
        assertEquals("1", text(session().createConsumer(queue)));
    }

    /** `replicamq transactions`. */
    private static String operate(String... arguments) throws Exception {
        List<String> command = new ArrayList<>(List.of(System.getProperty("operator").split(" ")));
        command.addAll(List.of(arguments));
        Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
        String said = new String(process.getInputStream().readAllBytes());
        assertEquals(0, process.waitFor(), said);
        return said;
    }

    /** Its manager hears of it when it comes back. */
    private void assertDecided(String decision, int told, String left) throws Exception {
        send(queue, "1");
        XASession session = xaSession();
        moved(session, "1", "2").prepare(branch);
        session.close();

        assertTrue(operate().contains(branch + "  prepared"), operate());
        operate(decision, branch.toString());
        assertEquals(List.of(left), waiting(queue));

        XAResource recovering = xaSession().getXAResource();
        assertTrue(recovers(recovering, branch));
        XAException refusal = assertThrows(XAException.class, () -> recovering.commit(branch, false));
        assertEquals(told, refusal.errorCode);
        recovering.forget(branch);
        assertFalse(recovers(recovering, branch));
    }

    @Test
    @Tag("replicamq")
    void an_operator_commits_in_place_of_a_manager() throws Exception {
        assertDecided("--commit", XAException.XA_HEURCOM, "2");
    }

    @Test
    @Tag("replicamq")
    void or_rolls_back() throws Exception {
        assertDecided("--rollback", XAException.XA_HEURRB, "1");
    }

    @Test
    void a_branch_without_work_needs_no_second_phase() throws Exception {
        XAResource resource = xaSession().getXAResource();
        resource.start(branch, XAResource.TMNOFLAGS);
        resource.end(branch, XAResource.TMSUCCESS);
        assertEquals(XAResource.XA_RDONLY, resource.prepare(branch));
        assertFalse(recovers(resource, branch));
    }

    @Test
    void a_branch_that_nobody_knows() throws Exception {
        XAResource resource = xaSession().getXAResource();
        XAException refusal = assertThrows(XAException.class, () -> resource.commit(branch, false));
        assertEquals(XAException.XAER_NOTA, refusal.errorCode);
    }

    @Test
    void forgetting_an_unprepared_branch_rolls_it_back() throws Exception {
        XASession session = xaSession();
        XAResource resource = session.getXAResource();
        resource.start(branch, XAResource.TMNOFLAGS);
        send(session, queue, "forgotten");
        resource.end(branch, XAResource.TMSUCCESS);
        resource.forget(branch);
        assertEquals(XAException.XAER_NOTA, assertThrows(XAException.class, () -> resource.commit(branch, true)).errorCode);
        assertEquals(List.of(), waiting(queue));
    }
}
