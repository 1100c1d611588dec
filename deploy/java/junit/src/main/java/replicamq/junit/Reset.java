package replicamq.junit;

import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import replicamq.junit.Json.Fields;

/** Deletes a broker's messages while applications stay connected. */
final class Reset {
    private static final int GRACE_SECONDS = 5;
    private static final int SECONDS_MAX = 30;
    // One pass can miss a message that a listener moves to a destination that the pass has already examined.
    private static final int EMPTY_PASSES = 2;
    private static final Pattern PATTERN = Pattern.compile("[*>,]");

    private final Admin admin;
    private final Set<String> purgedAddresses = new TreeSet<>();

    Reset(Admin admin) {
        this.admin = admin;
    }

    void run() {
        long start = System.nanoTime();
        for (int emptyPasses = 0; emptyPasses < EMPTY_PASSES; ) {
            Set<String> found = purge();
            if (found.isEmpty()) {
                emptyPasses++;
                continue;
            }
            emptyPasses = 0;
            long seconds = TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - start);
            if (seconds >= SECONDS_MAX) {
                throw new IllegalStateException("cannot empty " + found + " within " + SECONDS_MAX
                    + " s; stop their producers, and complete prepared XA transactions");
            }
            if (seconds >= GRACE_SECONDS) {
                disconnectHolders(found);
                // A client that reconnects would take the released messages again.
                purge();
            }
            Broker.pause();
        }
        purgedAddresses.forEach(this::erasePurged);
    }

    /** The broker would otherwise keep the purged messages for a day. */
    private void erasePurged(String address) {
        String step = "{\"filter\":{\"destination\":" + Json.quote(address) + ",\"outcome\":\"purged\"}}";
        while (step != null) {
            step = admin.request("POST", "/message-history/erase", step).map(it -> it.json("next")).orElse(null);
        }
    }

    /** History does not accept a pattern as a name, and keeps nothing under one. */
    private void notePurged(String prefix, String name) {
        if (!PATTERN.matcher(name).find()) {
            purgedAddresses.add(prefix + name);
        }
    }

    /** Deletes the messages that no consumer holds, and returns the places that had any messages. */
    private Set<String> purge() {
        Set<String> found = new TreeSet<>();
        if (admin.request("POST", "/purge-scheduled", "{}").orElseThrow().number("count") > 0) {
            found.add("the schedule");
        }
        for (Fields retained : admin.list("/mqtt/retained", "messages")) {
            found.add("retained topic " + retained.text("topic"));
            admin.request("DELETE", "/mqtt/retained?topic=" + Admin.encode(retained.text("topic")), null);
        }
        boolean hasPurgedDurable = false;
        for (Fields durable : admin.list("/durables", "durables")) {
            if (durable.number("depth") > 0) {
                String clientId = durable.text("client_id");
                String name = durable.text("name");
                found.add(subscription(clientId, name));
                String body = "{\"client_id\":" + Json.quote(clientId) + ",\"name\":" + Json.quote(name) + "}";
                admin.request("POST", "/durables/purge", body);
                hasPurgedDurable = true;
            }
        }
        if (hasPurgedDurable) {
            // A subscription may name its topics by a pattern.
            admin.list("/topics", "destinations").forEach(topic -> notePurged("/topic/", topic.text("name")));
        }
        for (Fields queue : admin.list("/queues", "destinations")) {
            if (queue.number("depth") > 0) {
                found.add(queue(queue.text("name")));
                admin.request("POST", "/queues/" + Admin.encode(queue.text("name")) + "/purge", "{}");
                notePurged("/queue/", queue.text("name"));
            }
        }
        return found;
    }

    private void disconnectHolders(Set<String> places) {
        boolean hasHolder = false;
        for (Fields consumer : admin.list("/consumers", "consumers")) {
            String place = consumer.text("kind").equals("queue")
                ? queue(consumer.text("name"))
                : subscription(consumer.text("client_id"), consumer.text("durable"));
            if (consumer.number("in_flight") > 0 && places.contains(place)) {
                hasHolder = true;
                disconnect(consumer.number("connection"), consumer, "holds messages of " + place);
            }
        }
        if (!hasHolder) {
            // A transaction keeps the messages that it has received after their consumer is closed.
            for (Fields connection : admin.list("/connections", "connections")) {
                if (connection.number("transactions") > 0) {
                    disconnect(connection.number("id"), connection, "has an open transaction");
                }
            }
        }
    }

    private void disconnect(long connection, Fields client, String reason) {
        System.err.println("ReplicaMQ reset: closing the connection of " + client.text("client_id") + ", which " + reason);
        admin.request("DELETE", "/connections/" + connection, null);
    }

    private static String queue(String name) {
        return "queue " + name;
    }

    private static String subscription(String clientId, String name) {
        return "subscription " + clientId + ":" + name;
    }
}
