import java.util.HashMap;
import java.util.Map;
import java.util.SplittableRandom;

/** The settings of one application. {@code Application} in applications/draw.py describes them. */
record Shape(
        long seed,
        String mode,
        boolean isTwoPhase,
        int sessions,
        int consumers,
        boolean usesListeners,
        int batch,
        int prefetch,
        String pooling,
        boolean sharesConnection,
        String destination,
        String replies,
        boolean mixesPriorities,
        int rate,
        double rollbackRate,
        boolean hasPoison) {

    private static final int POISON_NUMBER = 1;

    /** Parses {@code key=value} words. */
    static Shape parse(String line) {
        Map<String, String> values = new HashMap<>();
        for (String word : line.split(" ")) {
            values.put(word.split("=")[0], word.split("=")[1]);
        }
        return new Shape(
                Long.parseLong(values.get("seed")),
                values.get("mode"),
                Boolean.parseBoolean(values.get("is_two_phase")),
                Integer.parseInt(values.get("sessions")),
                Integer.parseInt(values.get("consumers")),
                Boolean.parseBoolean(values.get("uses_listeners")),
                Integer.parseInt(values.get("batch")),
                values.get("prefetch").equals("None") ? -1 : Integer.parseInt(values.get("prefetch")),
                values.get("pooling"),
                Boolean.parseBoolean(values.get("shares_connection")),
                values.get("destination"),
                values.get("replies"),
                Boolean.parseBoolean(values.get("mixes_priorities")),
                Integer.parseInt(values.get("rate")),
                Double.parseDouble(values.get("rollback_rate")),
                Boolean.parseBoolean(values.get("has_poison")));
    }

    boolean isXa() {
        return mode.equals("xa");
    }

    boolean isTransactional() {
        return isXa() || mode.equals("transacted");
    }

    boolean isDurable() {
        return destination.equals("durable");
    }

    int destinations() {
        return destination.equals("queue") ? 1 : sessions * consumers;
    }

    /** Keeps the sessions busy for up to a third of the time, so that a restart interrupts some work. */
    long workMillis() {
        return Math.min(200, 300L * sessions / rate);
    }

    int priority(int number) {
        return mixesPriorities ? 1 + 3 * random(number, 0).nextInt(3) : 4;
    }

    boolean isPoison(int number) {
        return hasPoison && number == POISON_NUMBER;
    }

    boolean fails(int number, int attempt) {
        return isPoison(number) || attempt == 1 && random(number, 1).nextDouble() < rollbackRate;
    }

    /** One request in every four seconds comes from a requester that does not wait for the reply. */
    boolean requesterLeaves(int number) {
        return replies.equals("some_leave") && number % (4 * rate) == 0;
    }

    private SplittableRandom random(int number, int purpose) {
        return new SplittableRandom((seed << 32) + 2L * number + purpose);
    }
}
