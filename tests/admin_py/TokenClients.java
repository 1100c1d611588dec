import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import javax.jms.Connection;
import javax.jms.JMSException;
import javax.jms.Message;
import javax.jms.MessageListener;
import javax.jms.Session;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.springframework.jms.connection.CachingConnectionFactory;
import org.springframework.jms.listener.DefaultMessageListenerContainer;

/** Usage: {@code TokenClients URL}. Answers each command of the input with {@code ok}, or with the counts of its exceptions. */
public final class TokenClients {
    private record Client(Connection connection, Session session, CompletableFuture<JMSException> failure) {}

    private static final List<Client> CLIENTS = new ArrayList<>();
    private static final Map<String, Integer> COUNTS = new TreeMap<>();
    private static final CompletableFuture<Message> RECEIVED = new CompletableFuture<>();

    public static void main(String[] arguments) {
        for (var input = new Scanner(System.in); input.hasNextLine(); COUNTS.clear()) {
            var words = List.of(input.nextLine().split(" "));
            try {
                run(arguments[0], words.get(0), words.subList(1, words.size()));
                System.out.println(COUNTS.isEmpty() ? "ok" : COUNTS);
            } catch (Exception failure) {
                System.out.println(failure);
            }
        }
        System.exit(0);
    }

    private static void run(String url, String command, List<String> tokens) throws Exception {
        switch (command) {
            case "try" -> open(url, tokens.get(0)).connection.close();
            case "open" -> {
                for (String token : tokens) CLIENTS.add(open(url, token));
            }
            case "wait" -> {
                for (Client client : CLIENTS) count(client.failure.get(60, TimeUnit.SECONDS));
            }
            case "send" -> {
                for (Client client : CLIENTS) sendAndClose(client);
            }
            case "spring" -> listen(url, tokens.get(0), tokens.get(1));
            case "received" -> RECEIVED.get(60, TimeUnit.SECONDS);
            default -> throw new IllegalArgumentException(command);
        }
    }

    private static void count(JMSException exception) {
        COUNTS.merge(exception.getClass().getSimpleName(), 1, Integer::sum);
    }

    private static Client open(String url, String token) throws JMSException {
        Connection connection = new ActiveMQConnectionFactory(url).createConnection("", token);
        var failure = new CompletableFuture<JMSException>();
        connection.setExceptionListener(failure::complete);
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        session.createConsumer(session.createQueue("open.tokens"));
        connection.start();
        return new Client(connection, session, failure);
    }

    private static void sendAndClose(Client client) throws JMSException {
        try {
            client.session.createProducer(client.session.createQueue("open.tokens")).send(client.session.createMessage());
        } catch (JMSException refusal) {
            count(refusal);
        }
        client.connection.close();
    }

    /** The manual's pattern for Spring. Only the first connection gets the first token. */
    private static void listen(String url, String first, String later) throws JMSException {
        var token = new AtomicReference<>(first);
        var factory = new CachingConnectionFactory(new ActiveMQConnectionFactory(url) {
            @Override
            public Connection createConnection() throws JMSException {
                return createConnection("", token.getAndSet(later));
            }
        });
        factory.createConnection().start();
        var container = new DefaultMessageListenerContainer();
        container.setConnectionFactory(factory);
        container.setDestinationName("open.spring");
        container.setMessageListener((MessageListener) RECEIVED::complete);
        container.setRecoveryInterval(100);
        container.afterPropertiesSet();
        container.start();
    }
}
