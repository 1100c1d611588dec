package shop;

import jakarta.jms.JMSException;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.activemq.ActiveMQConnection;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.util.JMSExceptionSupport;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jms.connection.CachingConnectionFactory;

/** Logs in with the current access token for each connection. */
@Configuration
class Tokens {
    @Bean
    @ConditionalOnProperty("shop.token-file")
    CachingConnectionFactory jmsConnectionFactory(
            @Value("${spring.activemq.broker-url}") String url, @Value("${shop.token-file}") String file) {
        return new CachingConnectionFactory(new ActiveMQConnectionFactory(url) {
            @Override
            protected ActiveMQConnection createActiveMQConnection(String user, String password) throws JMSException {
                try {
                    return super.createActiveMQConnection("", Files.readString(Path.of(file)));
                } catch (IOException error) {
                    throw JMSExceptionSupport.create(error);
                }
            }
        });
    }
}
