import jakarta.jms.JMSException;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Prints the class of the exception for a duplicate client id. */
public class TypedExceptions {
    public static void main(String[] arguments) throws Exception {
        var factory = new ActiveMQConnectionFactory(arguments[0]);
        try (var first = factory.createConnection(); var second = factory.createConnection()) {
            first.setClientID("same");
            second.setClientID("same");
        } catch (JMSException error) {
            System.out.println(error.getClass().getName());
        }
    }
}
