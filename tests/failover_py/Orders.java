import jakarta.annotation.Resource;
import jakarta.ejb.ActivationConfigProperty;
import jakarta.ejb.EJBException;
import jakarta.ejb.MessageDriven;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.Message;
import jakarta.jms.MessageListener;
import jakarta.jms.TextMessage;
import javax.sql.DataSource;

/** Inserts a row and sends a message in one XA transaction, and then works for as long as the order says. */
@MessageDriven(activationConfig = {
    @ActivationConfigProperty(propertyName = "destinationType", propertyValue = "jakarta.jms.Queue"),
    @ActivationConfigProperty(propertyName = "destination", propertyValue = "orders")
})
public class Orders implements MessageListener {
    @Resource(lookup = "java:/ReplicaMQ")
    ConnectionFactory broker;

    @Resource(lookup = "java:/Orders")
    DataSource database;

    @Override
    public void onMessage(Message message) {
        try (var sql = database.getConnection();
                var insert = sql.prepareStatement("INSERT INTO orders VALUES (?)");
                var jms = broker.createConnection()) {
            String order = ((TextMessage) message).getText();
            insert.setString(1, order);
            insert.execute();
            var session = jms.createSession(true, 0);
            session.createProducer(session.createQueue("invoices")).send(session.createTextMessage(order));
            Thread.sleep(message.getIntProperty("millis"));
        } catch (Exception error) {
            throw new EJBException(error);
        }
    }
}
