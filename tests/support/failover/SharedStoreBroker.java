import java.io.File;
import org.apache.activemq.broker.BrokerService;
import org.apache.activemq.store.kahadb.KahaDBPersistenceAdapter;

/** One of two ActiveMQ brokers that compete for a KahaDB directory. Arguments: the directory and the port. */
public class SharedStoreBroker {
    public static void main(String[] arguments) throws Exception {
        var store = new KahaDBPersistenceAdapter();
        store.setDirectory(new File(arguments[0]));
        store.getLocker().setLockAcquireSleepInterval(200);
        var broker = new BrokerService();
        broker.setDataDirectory(arguments[0]);
        broker.setPersistenceAdapter(store);
        broker.setUseJmx(false);
        broker.addConnector("tcp://127.0.0.1:" + arguments[1]);
        System.out.println("starting");
        broker.start();
        broker.waitUntilStopped();
    }
}
