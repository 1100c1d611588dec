import java.util.List;
import java.util.Map;
import org.springframework.messaging.simp.stomp.StompBrokerRelayMessageHandler;
import org.springframework.messaging.support.ExecutorSubscribableChannel;

/** Prints each message of the topic "t" through the shared connection of Spring's STOMP relay. */
public class StompRelay {
    public static void main(String[] arguments) throws Exception {
        var relay = new StompBrokerRelayMessageHandler(
                new ExecutorSubscribableChannel(), new ExecutorSubscribableChannel(), new ExecutorSubscribableChannel(), List.of("/topic"));
        relay.setRelayPort(Integer.parseInt(arguments[0]));
        relay.setSystemSubscriptions(Map.of("/topic/t", message -> System.out.println(new String((byte[]) message.getPayload()))));
        relay.start();
        Thread.currentThread().join();
    }
}
