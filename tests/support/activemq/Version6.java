import java.io.File;
import org.apache.activemq.broker.BrokerService;

/** Runs ActiveMQ with default settings until its input ends. Arguments: the data directory and the connectors' URIs. */
public final class Version6 {
    public static void main(String[] arguments) throws Exception {
        BrokerService broker = new BrokerService();
        broker.setUseJmx(false);
        broker.setSchedulerSupport(Boolean.getBoolean("scheduler"));
        broker.setDataDirectoryFile(new File(arguments[0]));
        for (int i = 1; i < arguments.length; i++) {
            broker.addConnector(arguments[i]);
        }
        broker.start();
        System.out.println("started");
        System.in.read();
        Runtime.getRuntime().halt(0);
    }
}
