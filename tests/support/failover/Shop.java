import jakarta.jms.Connection;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.Session;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.function.BooleanSupplier;
import org.apache.camel.builder.RouteBuilder;
import org.apache.camel.component.jms.JmsComponent;
import org.apache.camel.impl.DefaultCamelContext;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.jms.ConnectionFactoryUnwrapper;
import org.springframework.context.annotation.Bean;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.messaging.handler.annotation.SendTo;

/**
 * A Spring Boot and Camel application that counts what goes wrong. It sends and consumes until its input ends, and then
 * prints the counts. Each input line is a number of messages to add to every queue at once.
 */
@EnableAutoConfiguration
public class Shop {
    static final List<String> QUEUES = List.of("transacted", "auto", "client", "dups", "forward", "camel");
    static final Set<String> sent = ConcurrentHashMap.newKeySet(), finished = ConcurrentHashMap.newKeySet();
    static final AtomicLong numbers = new AtomicLong(), repeats = new AtomicLong(), deadLetters = new AtomicLong();
    static final AtomicLong failures = new AtomicLong(), pauseMs = new AtomicLong();
    static volatile boolean isRunning = true;

    static DefaultJmsListenerContainerFactory containers(ConnectionFactory connections, int mode) {
        var factory = new DefaultJmsListenerContainerFactory();
        factory.setConnectionFactory(ConnectionFactoryUnwrapper.unwrapCaching(connections));
        factory.setSessionAcknowledgeMode(mode);
        return factory;
    }

    @Bean static DefaultJmsListenerContainerFactory auto(ConnectionFactory it) { return containers(it, Session.AUTO_ACKNOWLEDGE); }

    @Bean static DefaultJmsListenerContainerFactory client(ConnectionFactory it) { return containers(it, Session.CLIENT_ACKNOWLEDGE); }

    @Bean static DefaultJmsListenerContainerFactory dups(ConnectionFactory it) { return containers(it, Session.DUPS_OK_ACKNOWLEDGE); }

    @JmsListener(destination = "transacted", concurrency = "3-3")
    @JmsListener(destination = "auto", containerFactory = "auto")
    @JmsListener(destination = "client", containerFactory = "client")
    @JmsListener(destination = "dups", containerFactory = "dups")
    @JmsListener(destination = "output", concurrency = "3-3")
    void work(String job) throws InterruptedException {
        Thread.sleep(20);
        if (!finished.add(job)) repeats.incrementAndGet();
    }

    @JmsListener(destination = "forward", concurrency = "5-5")
    @JmsListener(destination = "requests")
    @SendTo("output")
    String forward(String job) throws InterruptedException {
        Thread.sleep(20);
        return job;
    }

    @JmsListener(destination = "ActiveMQ.DLQ")
    void bury(String job) {
        finished.add(job);
        deadLetters.incrementAndGet();
    }

    static void send(JmsTemplate template, String queue) {
        String job = queue + numbers.incrementAndGet();
        long began = System.nanoTime();
        template.convertAndSend(queue, job);
        pauseMs.accumulateAndGet((System.nanoTime() - began) / 1_000_000, Math::max);
        sent.add(job);
    }

    static void fill(Connection connection, int count) throws JMSException {
        try (var session = connection.createSession(true, 0)) {
            var producer = session.createProducer(null);
            for (int index = 0; index < count * QUEUES.size(); index++) {
                String job = "backlog" + numbers.incrementAndGet();
                producer.send(session.createQueue(QUEUES.get(index % QUEUES.size())), session.createTextMessage(job));
                sent.add(job);
            }
            session.commit();
        }
    }

    static Thread repeat(Runnable action) {
        var thread = new Thread(() -> {
            while (isRunning) {
                try {
                    Thread.sleep(70);
                    action.run();
                } catch (RuntimeException | InterruptedException error) {
                    System.err.println(error);
                    failures.incrementAndGet();
                }
            }
        });
        thread.start();
        return thread;
    }

    static long unfinished() {
        return sent.stream().filter(job -> !finished.contains(job)).count();
    }

    static void await(BooleanSupplier condition, int seconds) throws InterruptedException {
        for (int round = 0; round < seconds * 10 && !condition.getAsBoolean(); round++) Thread.sleep(100);
    }

    public static void main(String[] arguments) throws Exception {
        var context = SpringApplication.run(Shop.class, arguments);
        var connections = context.getBean(ConnectionFactory.class);
        var template = context.getBean(JmsTemplate.class);
        template.setReceiveTimeout(20_000);
        var camel = new DefaultCamelContext();
        var jms = JmsComponent.jmsComponent(ConnectionFactoryUnwrapper.unwrapCaching(connections));
        jms.setTransacted(true);
        // With a transaction manager, a cached consumer would commit separately from the route's send.
        jms.setLazyCreateTransactionManager(false);
        camel.addComponent("jms", jms);
        RouteBuilder.addRoutes(camel, routes -> routes.from("jms:camel?cacheLevelName=CACHE_CONSUMER").to("jms:output"));
        camel.start();
        var filler = ConnectionFactoryUnwrapper.unwrap(connections).createConnection();
        var threads = new ArrayList<Thread>();
        for (String queue : QUEUES) threads.add(repeat(() -> send(template, queue)));
        threads.add(repeat(() -> Objects.requireNonNull(template.sendAndReceive("requests", it -> it.createTextMessage("?")), "no reply")));
        for (var input = new Scanner(System.in); input.hasNextInt(); System.out.println("ready")) {
            int before = sent.size();
            await(() -> sent.size() > before + 80, 60);
            await(() -> unfinished() < 30, 5);
            fill(filler, input.nextInt());
        }
        isRunning = false;
        for (Thread thread : threads) thread.join(25_000);
        await(() -> unfinished() == 0, 30);
        sent.stream().filter(job -> !finished.contains(job)).limit(10).forEach(job -> System.err.println("unfinished: " + job));
        System.out.printf(
                "sent=%d unfinished=%d repeats=%s dead_letters=%s failures=%s hung=%d pause_ms=%s%n",
                sent.size(), unfinished(), repeats, deadLetters, failures, threads.stream().filter(Thread::isAlive).count(), pauseMs);
        Runtime.getRuntime().halt(0);
    }
}
