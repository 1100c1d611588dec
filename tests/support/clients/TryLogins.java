import javax.jms.Connection;
import javax.jms.JMSException;
import org.apache.activemq.ActiveMQConnectionFactory;

/** Usage: {@code TryLogins ADDRESS USER:PASSWORD...}. Prints {@code ok} or the exception's class for each login. */
public final class TryLogins {
    public static void main(String[] arguments) throws JMSException {
        var factory = new ActiveMQConnectionFactory(arguments[0]);
        for (int index = 1; index < arguments.length; index++) {
            String[] login = arguments[index].split(":", 2);
            Connection connection = factory.createConnection(login[0], login[1]);
            try {
                connection.start();
                System.out.println("ok");
            } catch (JMSException refusal) {
                System.out.println(refusal.getClass().getSimpleName());
            } finally {
                connection.close();
            }
        }
    }
}
