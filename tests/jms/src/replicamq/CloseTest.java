package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import javax.jms.JMSException;
import javax.jms.MessageProducer;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.command.ActiveMQDestination;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.command.DestinationInfo;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Closing a connection succeeds, whatever the connection was doing. */
class CloseTest extends BrokerTest {
    /** ActiveMQ's configuration here fails blocked sends by itself, for every queue. */
    @Test
    @Tag("replicamq")
    void after_a_send_timeout_the_client_id_is_free_at_once() throws Exception {
        // Without a close timeout, close() returns only if the broker answers.
        ActiveMQConnection connection = connect("jms.sendTimeout=1000", "jms.closeTimeout=0", "jms.clientID=" + name);
        Session session = session(connection);
        ActiveMQQueue blocking = new ActiveMQQueue("blocking." + name);
        send(blocking, "accepted");
        MessageProducer producer = session.createProducer(blocking);
        assertThrows(JMSException.class, () -> producer.send(session.createTextMessage("timed out")));
        connection.close();

        Session again = session(connect("jms.clientID=" + name));
        var consumer = again.createConsumer(blocking);
        assertEquals("accepted", text(consumer));
        send(blocking, "next");
        assertEquals("next", text(consumer));
    }

    /** The C++ client closes its consumers without telling the broker, then deletes its temporary destinations. */
    @Test
    void a_temporary_destination_is_deleted_in_spite_of_its_consumers() throws Exception {
        ActiveMQConnection connection = connect();
        Session session = session(connection);
        for (var temporary : new javax.jms.Destination[] {session.createTemporaryQueue(), session.createTemporaryTopic()}) {
            session.createConsumer(temporary);
            send(session, temporary, "prefetched");
            connection.syncSendPacket(new DestinationInfo(
                connection.getConnectionInfo().getConnectionId(), DestinationInfo.REMOVE_OPERATION_TYPE, (ActiveMQDestination) temporary));
        }
        send(session, queue, "still connected");
        assertEquals("still connected", text(session.createConsumer(queue)));
    }
}
