import javax.jms.*;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Makes one request to the embedding program and answers one from it, with the client's default settings. */
public class Peer {
    public static void main(String[] arguments) throws JMSException {
        Connection connection = new ActiveMQConnectionFactory(arguments[0]).createConnection();
        try {
            connection.start();
            Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            ask(session);
            answer(session);
        } finally {
            connection.close();
        }
    }

    static void ask(Session session) throws JMSException {
        TemporaryQueue replies = session.createTemporaryQueue();
        TextMessage request = session.createTextMessage("gr\u00f6\u00dfe \ud83d\ude00");
        request.setLongProperty("count", 7);
        request.setJMSReplyTo(replies);
        session.createProducer(session.createQueue("to-rust")).send(request);
        MapMessage reply = (MapMessage) session.createConsumer(replies).receive();
        if (!reply.getObject("total").equals(2.5)
                || !reply.getObjectProperty("ok").equals(true)
                || !reply.getJMSCorrelationID().equals(request.getJMSMessageID())) {
            throw new AssertionError(reply);
        }
    }

    static void answer(Session session) throws JMSException {
        TextMessage request = (TextMessage) session.createConsumer(session.createQueue("to-java")).receive();
        MapMessage reply = session.createMapMessage();
        reply.setInt("length", request.getText().length());
        reply.setInt("twice", 2 * (Integer) request.getObjectProperty("n"));
        session.createProducer(request.getJMSReplyTo()).send(reply);
    }
}
