import org.apache.activemq.broker.BrokerFactory;
import org.jolokia.jvmagent.JolokiaServer;
import org.jolokia.jvmagent.JvmAgentConfig;

/** Runs an activemq.xml until the input ends. Arguments: that file and Jolokia's port. */
public class ActiveMQ6 {
    public static void main(String[] arguments) throws Exception {
        var broker = BrokerFactory.createBroker("xbean:file:" + arguments[0], true);
        var options = "host=127.0.0.1,discoveryEnabled=false,agentContext=/api/jolokia,port=" + arguments[1];
        new JolokiaServer(new JvmAgentConfig(options)).start();
        System.out.println("ready");
        System.in.read();
        broker.stop();
        System.exit(0);
    }
}
