import java.net.InetSocketAddress;
import org.apache.activemq.broker.BrokerService;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.servlet.ServletContextHandler;
import org.jolokia.http.AgentServlet;

/** ActiveMQ behind Jolokia, on loopback. Arguments: the data directory and the HTTP, STOMP and OpenWire ports. */
public class ReferenceJolokia {
    public static void main(String[] arguments) throws Exception {
        BrokerService broker = new BrokerService();
        broker.setBrokerName("localhost");
        broker.setDataDirectory(arguments[0]);
        broker.setPersistent(false);
        broker.setSchedulerSupport(true);
        broker.setAdvisorySupport(false);
        broker.getManagementContext().setCreateConnector(false);
        broker.addConnector("stomp://127.0.0.1:" + arguments[2]).setName("stomp");
        broker.addConnector("tcp://127.0.0.1:" + arguments[3]).setName("openwire");
        broker.start();

        Server server = new Server(new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[1])));
        ServletContextHandler context = new ServletContextHandler(server, "/api");
        context.addServlet(AgentServlet.class, "/jolokia/*").setInitParameter("discoveryEnabled", "false");
        server.start();
        System.out.println("ready");
        // Exits with the test, which holds the other end of this pipe.
        System.in.read();
        System.exit(0);
    }
}
