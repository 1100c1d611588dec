import com.sun.management.OperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import java.util.*;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/** Drives each broker with its own Java client. An input line is a load, as for Bench.java, and gets a line of JSON. */
public class Peers {
    /** One producer and one consumer, each on its own connection. */
    interface Pair extends AutoCloseable {
        /** Returns when all are confirmed. */
        void send(List<byte[]> bodies) throws Exception;
    }

    private static final int BATCH = 100;
    /** Producers pause when the consumers are this far behind. */
    private static final int BACKLOG_MAX = 10_000, BACKLOG_BYTES_MAX = 32 << 20;
    private static final byte[] RANDOM = new byte[8 << 20];
    private static final OperatingSystemMXBean SYSTEM = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);

    private final Map<String, String> load = new HashMap<>();
    private final AtomicLong sent = new AtomicLong(), received = new AtomicLong();
    private final Semaphore backlog;
    private final int size, batch;
    private volatile boolean isOver;

    private Peers(String line) {
        for (String word : line.split(" ")) load.put(word.split("=")[0], word.split("=")[1]);
        size = Integer.parseInt(load.get("size"));
        batch = load.get("mode").equals("TRANSACTED") ? BATCH : 1;
        backlog = new Semaphore(Math.min(BACKLOG_MAX, BACKLOG_BYTES_MAX / size));
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> fail(failure));
        new Random().nextBytes(RANDOM);
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) System.out.println(new Peers(lines.nextLine()).run());
        System.exit(0);
    }

    static void fail(Throwable failure) {
        failure.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private String run() throws Exception {
        long cpu = SYSTEM.getProcessCpuTime();
        int backlogMax = backlog.availablePermits();
        var pairs = new ArrayList<Pair>();
        for (int number = 0; number < Integer.parseInt(load.get("producers")); number++) pairs.add(open(number));
        var producers = pairs.stream().map(pair -> new Thread(() -> produce(pair))).toList();
        producers.forEach(Thread::start);
        pause("warm_up");
        long before = received.get(), began = System.nanoTime();
        pause("seconds");
        double rate = 1e9 * (received.get() - before) / (System.nanoTime() - began);
        isOver = true;
        for (Thread producer : producers) producer.join();
        reserve(backlogMax);
        for (Pair pair : pairs) pair.close();
        if (sent.get() != received.get()) throw new IllegalStateException("sent " + sent + ", and received " + received);
        return String.format(Locale.ROOT, "{\"per_second\": %.1f, \"messages\": %d, \"client_us\": %.1f}",
                rate, sent.get(), (SYSTEM.getProcessCpuTime() - cpu) / 1e3 / sent.get());
    }

    private Pair open(int number) throws Exception {
        Runnable onMessage = () -> {
            received.incrementAndGet();
            backlog.release();
        };
        String protocol = load.get("protocol"), url = load.get("broker"), queue = load.get("queue");
        return protocol.equals("kafka")
                ? new KafkaPair(url.replace("tcp://", ""), queue, number, onMessage)
                : new JmsPair(protocol, url, queue, batch, onMessage);
    }

    private void pause(String key) throws InterruptedException {
        Thread.sleep((long) (1000 * Double.parseDouble(load.get(key))));
    }

    private void reserve(int count) throws InterruptedException {
        if (!backlog.tryAcquire(count, 60, TimeUnit.SECONDS)) throw new IllegalStateException("messages are missing");
    }

    private void produce(Pair pair) {
        try {
            do {
                reserve(batch);
                var bodies = new ArrayList<byte[]>();
                while (bodies.size() < batch) {
                    int from = (int) (sent.getAndIncrement() * size % (RANDOM.length - size));
                    bodies.add(Arrays.copyOfRange(RANDOM, from, from + size));
                }
                pair.send(bodies);
            } while (!isOver);
        } catch (Exception failure) {
            fail(failure);
        }
    }
}
