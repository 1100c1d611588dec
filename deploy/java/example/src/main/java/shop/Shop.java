package shop;

import jakarta.jms.ConnectionFactory;
import org.apache.camel.CamelContext;
import org.apache.camel.builder.RouteBuilder;
import org.apache.camel.component.jms.JmsComponent;
import org.apache.camel.impl.DefaultCamelContext;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.jms.ConnectionFactoryUnwrapper;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.messaging.handler.annotation.SendTo;

/** Turns each order into an invoice, which a Camel route archives. */
@SpringBootApplication
public class Shop {
    public static void main(String[] arguments) {
        SpringApplication.run(Shop.class, arguments);
    }

    @JmsListener(destination = "orders")
    @SendTo("invoices")
    String invoice(String order) {
        return "invoice for " + order;
    }

    @Bean(initMethod = "start")
    CamelContext camel(ConnectionFactory connections) throws Exception {
        var camel = new DefaultCamelContext();
        var jms = JmsComponent.jmsComponent(ConnectionFactoryUnwrapper.unwrapCaching(connections));
        jms.setTransacted(true);
        // Send in the consumer's transaction.
        jms.setLazyCreateTransactionManager(false);
        camel.addComponent("jms", jms);
        RouteBuilder.addRoutes(camel, route -> route.from("jms:invoices?cacheLevelName=CACHE_CONSUMER").to("jms:archive"));
        return camel;
    }
}
