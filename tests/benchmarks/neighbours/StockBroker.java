import java.io.File;
import org.apache.activemq.broker.BrokerService;
import org.apache.activemq.broker.region.policy.ConstantPendingMessageLimitStrategy;
import org.apache.activemq.broker.region.policy.PolicyEntry;
import org.apache.activemq.broker.region.policy.PolicyMap;

/** ActiveMQ with the limits of its stock activemq.xml. Arguments: the data directory, the STOMP port and the store's limit. */
public final class StockBroker {
    public static void main(String[] arguments) throws Exception {
        ConstantPendingMessageLimitStrategy pending = new ConstantPendingMessageLimitStrategy();
        pending.setLimit(1000);
        PolicyEntry topics = new PolicyEntry();
        topics.setTopic(">");
        topics.setPendingMessageLimitStrategy(pending);
        PolicyMap policies = new PolicyMap();
        policies.put(topics.getDestination(), topics);
        BrokerService broker = new BrokerService();
        broker.setUseJmx(false);
        broker.setDestinationPolicy(policies);
        broker.setDataDirectoryFile(new File(arguments[0]));
        broker.getSystemUsage().getMemoryUsage().setPercentOfJvmHeap(70);
        broker.getSystemUsage().getStoreUsage().setLimit(Long.parseLong(arguments[2]));
        broker.addConnector("stomp://127.0.0.1:" + arguments[1] + "?maximumConnections=1000");
        broker.start();
        broker.waitUntilStopped();
    }
}
