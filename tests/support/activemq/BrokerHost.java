import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.HashMap;
import java.util.Map;
import org.apache.activemq.broker.BrokerFactory;
import org.apache.activemq.broker.BrokerService;

/**
 * Runs many ActiveMQ brokers in one JVM, which saves seconds for each.
 *
 * <p>An input line is {@code start} or {@code stop}, a tab and an installation's directory. The answer is {@code ok} or the error.
 */
public final class BrokerHost {
    public static void main(String[] arguments) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        org.apache.log4j.BasicConfigurator.configure();
        org.apache.log4j.Logger.getRootLogger().setLevel(org.apache.log4j.Level.INFO);
        Map<String, BrokerService> brokers = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split("\t");
            try {
                if (words[0].equals("start")) {
                    brokers.put(words[1], start(words[1]));
                } else {
                    brokers.remove(words[1]).stop();
                }
                answers.println("ok");
            } catch (Exception | LinkageError failure) {
                answers.println(failure.toString().replace('\n', ' '));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static BrokerService start(String base) throws Exception {
        System.setProperty("activemq.base", base);
        System.setProperty("activemq.conf", base + "/conf");
        if (new java.io.File(base, "conf/login.config").exists()) {
            System.setProperty("java.security.auth.login.config", base + "/conf/login.config");
            javax.security.auth.login.Configuration.setConfiguration(null);
        }
        System.setProperty("activemq.data", base + "/data");
        return BrokerFactory.createBroker("xbean:file:" + base + "/conf/activemq.xml", true);
    }
}
