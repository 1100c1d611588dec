package replicamq;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import javax.jms.MapMessage;
import javax.jms.Message;
import javax.jms.ObjectMessage;
import javax.jms.Session;
import javax.jms.TextMessage;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Maps, string objects and advisories as JSON and XML over STOMP. */
class TransformationTest extends BrokerTest {
    private static final String JSON = "{\"map\":{\"entry\":[{\"string\":[\"city\",\"Oslo\"]},{\"string\":\"n\",\"int\":7}]}}";
    private static final String XML = """
            <map>
              <entry>
                <string>city</string>
                <string>Oslo</string>
              </entry>
              <entry>
                <string>n</string>
                <int>7</int>
              </entry>
            </map>""";

    private Stomp.Frame toStomp(Session session, Message message, String... transformation) throws Exception {
        try (Stomp stomp = new Stomp()) {
            String header = transformation.length == 0 ? "ack:auto" : "transformation:" + transformation[0];
            stomp.request("SUBSCRIBE", "", "id:1", "destination:/topic/" + name, header);
            session.createProducer(topic).send(message);
            return stomp.read();
        }
    }

    private Message toJms(String transformation, String body) throws Exception {
        try (Stomp stomp = new Stomp()) {
            stomp.request("SEND", body, "destination:/queue/" + name, "transformation:" + transformation);
        }
        var consumer = session().createConsumer(queue);
        Message message = receive(consumer);
        consumer.close();
        return message;
    }

    @Test
    void a_map_reaches_stomp() throws Exception {
        for (boolean compressed : new boolean[] {false, true}) {
            Session session = session(connect("jms.useCompression=" + compressed));
            MapMessage map = session.createMapMessage();
            map.setString("city", "Oslo");
            map.setInt("n", 7);
            assertEquals(JSON, toStomp(session, map, "jms-map-json").body());
            Stomp.Frame xml = toStomp(session, map, "jms-xml");
            assertEquals(XML, xml.body());
            assertEquals("jms-map-xml", xml.headers().get("transformation"));
        }
    }

    @Test
    @Tag("bulk")
    void a_large_map_reaches_stomp() throws Exception {
        Session session = session();
        MapMessage map = session.createMapMessage();
        String text = "x".repeat(700_000);
        map.setString("text", text);
        assertTrue(toStomp(session, map, "jms-map-json").body().contains("[\"text\",\"" + text + "\"]"));
    }

    @Test
    void a_string_object_reaches_stomp() throws Exception {
        Session session = session();
        assertEquals("{\"string\":\"hello\"}", toStomp(session, session.createObjectMessage("hello"), "jms-object-json").body());
        assertEquals("<string>a &lt; b</string>", toStomp(session, session.createObjectMessage("a < b"), "jms-object-xml").body());
    }

    @Test
    void a_send_becomes_a_map() throws Exception {
        for (Message message : new Message[] {toJms("jms-map-json", JSON), toJms("jms-map-xml", XML)}) {
            assertEquals("Oslo", ((MapMessage) message).getObject("city"));
            assertEquals(7, ((MapMessage) message).getObject("n"));
            assertTrue(message.getJMSTimestamp() > 0);
        }
    }

    @Test
    void a_send_becomes_a_string_object() throws Exception {
        assertEquals("blå 📦", ((ObjectMessage) toJms("jms-object-json", "{\"string\":\"blå 📦\"}")).getObject());
        assertEquals("a < b", ((ObjectMessage) toJms("jms-object-xml", "<string>a &lt; b</string>")).getObject());
    }

    @Test
    void a_send_that_cannot_be_transformed_stays_text() throws Exception {
        TextMessage message = (TextMessage) toJms("jms-map-xml", "not XML");
        assertEquals("not XML", message.getText());
        assertNotNull(message.getStringProperty("transformation-error"));
    }

    @Test
    void advisories_have_a_body() throws Exception {
        try (Stomp connections = new Stomp(); Stomp queues = new Stomp(); Stomp consumers = new Stomp()) {
            String advisory = "destination:/topic/ActiveMQ.Advisory.";
            connections.write("SUBSCRIBE", "", "id:1", advisory + "Connection");
            consumers.request("SUBSCRIBE", "", "id:1", advisory + "Consumer.Queue." + name, "transformation:jms-advisory-xml");
            open().setClientID(name);
            session().createConsumer(queue);
            Stomp.Frame connection = until(connections, "\"clientId\":\"" + name + "\",\"clientIp\":\"tcp:");
            assertEquals("jms-advisory-json", connection.headers().get("transformation"));
            assertTrue(connection.body().matches("\\{\"ConnectionInfo\":\\{.*\"connectionId\":\\{\"value\":\"ID:.*"), connection.body());
            until(consumers, "  <destination class=\"ActiveMQQueue\">\n    <string>" + name + "</string>");
            queues.write("SUBSCRIBE", "", "id:1", advisory + "Queue");
            until(queues, "\"destination\":{\"@class\":\"ActiveMQQueue\",\"string\":\"" + name + "\",\"null\":\"\"},\"operationType\":0");
        }
    }

    /** Other tests cause advisories too. */
    private static Stomp.Frame until(Stomp stomp, String part) throws Exception {
        while (true) {
            Stomp.Frame frame = stomp.read();
            if (frame.body().contains(part)) {
                return frame;
            }
        }
    }
}
