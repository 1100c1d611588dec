package replicamq;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.Base64;
import java.util.List;
import java.util.Random;
import java.util.StringJoiner;
import java.util.UUID;
import javax.jms.BytesMessage;
import javax.jms.JMSException;
import javax.jms.MapMessage;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.parallel.Isolated;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Messages, transactions and selectors of the sizes that ActiveMQ accepts. */
@Isolated
@Timeout(300)
class LargeTest extends BrokerTest {
    private static final int MIB = 1 << 20;

    /** Two MiB, with characters that UTF-8 and Java's modified UTF-8 encode differently. */
    private static final String TEXT = "abcü中한😀".repeat(140_000);

    private static byte[] random(int length) {
        byte[] bytes = new byte[length];
        new Random(length).nextBytes(bytes);
        return bytes;
    }

    private static byte[] bytes(MessageConsumer consumer) throws JMSException {
        BytesMessage message = (BytesMessage) consumer.receive(4 * PATIENCE_MS);
        byte[] bytes = new byte[(int) message.getBodyLength()];
        message.readBytes(bytes);
        return bytes;
    }

    @Test
    @Tag("long")
    void a_message_of_100_mib() throws JMSException {
        Session session = session();
        byte[] body = random(100 * MIB);
        BytesMessage message = session.createBytesMessage();
        message.writeBytes(body);
        session.createProducer(queue).send(message);
        assertArrayEquals(body, bytes(session.createConsumer(queue)));
    }

    @ParameterizedTest
    @ValueSource(strings = {"wireFormat.tightEncodingEnabled=false", "wireFormat.cacheEnabled=false", "jms.useCompression=true"})
    void a_large_map_with_properties(String option) throws JMSException {
        Session session = session(connect(option));
        MapMessage sent = session.createMapMessage();
        sent.setBytes("data", random(3 * MIB));
        sent.setIntProperty("part", 7);
        session.createProducer(queue).send(sent);
        MapMessage received = (MapMessage) receive(session.createConsumer(queue, "part = 7"));
        assertArrayEquals(random(3 * MIB), received.getBytes("data"));
    }

    /** ActiveMQ corrupts characters beyond U+FFFF between the protocols. */
    @Test
    @Tag("replicamq")
    void a_large_text_crosses_protocols() throws JMSException, IOException {
        Session session = session();
        try (Stomp stomp = new Stomp()) {
            stomp.request("SEND", TEXT, "destination:/queue/" + name, "persistent:true");
            assertTrue(TEXT.equals(text(session.createConsumer(queue))));
            stomp.request("SUBSCRIBE", "", "id:1", "destination:/topic/" + name);
            send(session, topic, TEXT);
            assertTrue(TEXT.equals(stomp.read().body()));
        }
    }

    @Test
    void a_large_compressed_text_reaches_a_stomp_consumer() throws JMSException, IOException {
        String text = Base64.getEncoder().encodeToString(random(MIB));
        send(session(connect("jms.useCompression=true")), queue, text);
        try (Stomp stomp = new Stomp()) {
            stomp.write("SUBSCRIBE", "", "id:1", "destination:/queue/" + name);
            assertTrue(text.equals(stomp.read().body()));
        }
    }

    @Test
    void a_producer_window_reopens_after_large_messages() throws JMSException {
        Session session = session(connect("jms.useAsyncSend=true", "jms.producerWindowSize=100000"));
        send(session, queue, TEXT, TEXT, "last");
        assertEquals("last", texts(session.createConsumer(queue), 3).get(2));
    }

    /** ActiveMQ, as configured here, stalls the consumer. */
    @Test
    @Tag("replicamq")
    void a_transaction_of_100000_messages() throws JMSException {
        Session session = transacted(connect());
        MessageProducer producer = session.createProducer(queue);
        for (int number = 0; number < 100_000; number++) {
            producer.send(session.createTextMessage(Integer.toString(number)));
        }
        session.commit();
        MessageConsumer consumer = session.createConsumer(queue);
        for (int number = 0; number < 100_000; number++) {
            assertEquals(Integer.toString(number), text(consumer));
        }
        session.commit();
        consumer.close();
        assertEquals(List.of(), waiting(queue));
    }

    /** ActiveMQ, as configured here, runs out of heap. */
    @Test
    @Tag("replicamq")
    @Tag("long")
    void a_transaction_of_256_mib() throws JMSException {
        Session session = transacted(connect());
        MessageProducer producer = session.createProducer(queue);
        byte[] body = random(MIB);
        for (int number = 0; number < 256; number++) {
            BytesMessage message = session.createBytesMessage();
            message.writeBytes(body);
            producer.send(message);
        }
        session.commit();
        MessageConsumer consumer = session(connect("jms.prefetchPolicy.all=10")).createConsumer(queue);
        for (int number = 0; number < 256; number++) {
            assertArrayEquals(body, bytes(consumer));
        }
    }

    /** The client cannot encode a longer string, and only the loose encoding takes more than 32 KiB. */
    @Test
    void a_selector_of_almost_64_kib() throws JMSException {
        StringJoiner selector = new StringJoiner(",", "id IN (", ")");
        String id = null;
        while (selector.length() < 65_400) {
            id = UUID.randomUUID().toString();
            selector.add("'" + id + "'");
        }
        Session session = session(connect("wireFormat.tightEncodingEnabled=false"));
        TextMessage wanted = session.createTextMessage("wanted");
        wanted.setStringProperty("id", id);
        send(session, queue, "other");
        session.createProducer(queue).send(wanted);
        assertEquals("wanted", text(session.createConsumer(queue, selector.toString())));
    }
}
