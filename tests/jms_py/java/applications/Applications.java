import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Session;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * Runs many applications at once. The arguments are the broker's address and one {@link Shape} for each application.
 *
 * <p>Each input line is a command, and gets one line in response:
 *
 * <ul>
 *   <li>{@code open SCENARIO} connects the applications, on destinations that are named after the scenario.
 *   <li>{@code start} starts their traffic. In the scenario {@code restart}, the response means that it is time for it.
 *   <li>{@code finish} follows the restart, if there is one. The response is a JSON array of the outcomes.
 * </ul>
 */
public final class Applications {
    /** Tells this program's dead letters from those of the other clients. */
    static final String ID = UUID.randomUUID().toString();

    private static final int CALM_SECONDS = 6;
    private static final int SECONDS_AFTER_RESTART = 10;
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    private static final Map<String, Tally> TALLIES = new ConcurrentHashMap<>();
    private static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in));

    public static void main(String[] arguments) {
        // The applications would otherwise wait for their broker for ever if the runner were killed.
        ProcessHandle.current().parent().orElseThrow().onExit().thenRun(() -> Runtime.getRuntime().halt(1));
        try {
            List<Shape> shapes = Arrays.stream(arguments).skip(1).map(Shape::parse).toList();
            Connection connection = Provider.connect(arguments[0], -1, false);
            Provider.disableDuplicateCheck(connection);
            watchDeadLetters(connection);
            connection.start();
            Clock.start(connection);
            while (true) {
                run(arguments[0], shapes, command().split(" ")[1]);
            }
        } catch (Exception failure) {
            failure.printStackTrace();
        } finally {
            Runtime.getRuntime().halt(1);
        }
    }

    private static String command() throws Exception {
        String line = INPUT.readLine();
        if (line == null) {
            Runtime.getRuntime().halt(0);
        }
        return line;
    }

    private static void run(String address, List<Shape> shapes, String scenario) throws Exception {
        boolean expectsRestart = scenario.equals("restart");
        List<Application> applications = new ArrayList<>();
        for (Shape shape : shapes) {
            Application application = new Application(shape, scenario + "-" + shape.seed(), address, expectsRestart);
            TALLIES.put(application.name, application.tally);
            applications.add(application);
        }
        System.out.println("open");

        command();
        CountDownLatch busy = new CountDownLatch(applications.size());
        CountDownLatch restarted = new CountDownLatch(1);
        List<Future<String>> runs = new ArrayList<>();
        for (Application application : applications) {
            application.start();
            runs.add(THREADS.submit(() -> {
                if (expectsRestart) {
                    application.sendUntilRestart(busy, restarted);
                }
                return application.finish(expectsRestart ? SECONDS_AFTER_RESTART : CALM_SECONDS);
            }));
        }
        if (expectsRestart) {
            busy.await();
        }
        System.out.println("started");

        command();
        restarted.countDown();
        List<String> outcomes = new ArrayList<>();
        for (Future<String> run : runs) {
            outcomes.add(run.get());
        }
        System.out.println(outcomes);
    }

    private static void watchDeadLetters(Connection connection) throws JMSException {
        Session session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
        session.createConsumer(session.createQueue("ActiveMQ.DLQ"), "program = '" + ID + "'").setMessageListener(message -> {
            try {
                String application = message.getStringProperty("application");
                int number = message.getIntProperty("number");
                TALLIES.get(application).deadLettered(number);
                System.err.println(application + " dead letter " + number + ": " + message.getStringProperty("dlqDeliveryFailureCause"));
            } catch (JMSException failure) {
                throw new IllegalStateException(failure);
            }
        });
    }
}
