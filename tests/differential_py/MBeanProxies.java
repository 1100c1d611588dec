import java.util.Map;
import javax.management.JMX;
import javax.management.ObjectName;
import javax.management.remote.JMXConnector;
import javax.management.remote.JMXConnectorFactory;
import javax.management.remote.JMXServiceURL;

/** Calls every getter of ActiveMQ's MBean interfaces through Jolokia's JMX adapter, and prints those that work. */
public class MBeanProxies {
    public static void main(String[] arguments) throws Exception {
        var url = new JMXServiceURL("service:jmx:jolokia+http://127.0.0.1:" + arguments[0] + "/api/jolokia");
        var login = Map.of(JMXConnector.CREDENTIALS, new String[] {"admin", "admin"});
        var server = JMXConnectorFactory.connect(url, login).getMBeanServerConnection();
        for (ObjectName name : server.queryNames(new ObjectName("org.apache.activemq:*"), null)) {
            // An inactive durable subscription has the interface of an active one.
            var view = Class.forName(server.getMBeanInfo(name).getClassName().replace("Inactive", "") + "MBean");
            if (server.isInstanceOf(name, view.getName())) {
                System.out.println(view.getSimpleName() + ".instance");
            }
            for (var getter : view.getMethods()) {
                if (getter.getParameterCount() == 0 && getter.getName().matches("(get|is).*")) {
                    try {
                        getter.invoke(JMX.newMBeanProxy(server, name, view));
                        System.out.println(view.getSimpleName() + "." + getter.getName().replaceFirst("get|is", ""));
                    } catch (ReflectiveOperationException error) {
                        System.err.println(getter.getName() + ": " + error.getCause());
                    }
                }
            }
        }
        System.exit(0);
    }
}
