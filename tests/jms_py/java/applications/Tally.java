import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** What one application saw of its messages, by their numbers. {@code Outcome} in applications/compare.py has the terms. */
final class Tally {
    private final Shape shape;
    private final Map<Integer, Integer> attempts = new HashMap<>();
    private final BitSet confirmed = new BitSet();
    private final BitSet processed = new BitSet();
    private final BitSet finished = new BitSet();
    /** The connection broke during their commit or acknowledgement, which may have taken effect. */
    private final BitSet inDoubt = new BitSet();
    private final BitSet dead = new BitSet();
    private final BitSet remaining = new BitSet();
    private final BitSet answered = new BitSet();
    private boolean isClosing;
    private int repeats;
    private int failedCommits;
    private long lastActivity = Clock.millis();
    private long lastProgress = lastActivity;

    Tally(Shape shape) {
        this.shape = shape;
    }

    synchronized void confirmed(int number) {
        confirmed.set(number, !isClosing);
        lastActivity = Clock.millis();
    }

    /** A send that is confirmed from now on may come too late to be collected, so it is not expected. */
    synchronized void beginClosing() {
        isClosing = true;
    }

    synchronized boolean isClosing() {
        return isClosing;
    }

    /** Returns the number of this attempt, from 1. */
    synchronized int delivered(int number) {
        lastActivity = Clock.millis();
        inDoubt.clear(number);
        return attempts.merge(number, 1, Integer::sum);
    }

    /** The application has done the work, and is about to commit or acknowledge it. */
    synchronized void processed(List<Integer> numbers) {
        for (int number : numbers) {
            repeats += processed.get(number) ? 1 : 0;
            processed.set(number);
        }
    }

    synchronized void finished(List<Integer> numbers) {
        numbers.forEach(number -> settle(finished, number));
    }

    synchronized void inDoubt(List<Integer> numbers) {
        numbers.forEach(inDoubt::set);
    }

    synchronized void deadLettered(int number) {
        settle(dead, number);
    }

    private void settle(BitSet outcome, int number) {
        lastActivity = Clock.millis();
        if (!finished.get(number) && !dead.get(number)) {
            lastProgress = lastActivity;
        }
        outcome.set(number);
    }

    synchronized void answered(int number) {
        answered.set(number);
        lastActivity = Clock.millis();
    }

    synchronized void commitFailed() {
        failedCommits++;
    }

    /** The message was still in its destination after the application had closed. */
    synchronized void remained(int number) {
        remaining.set(number);
    }

    synchronized void noteActivity() {
        lastActivity = Clock.millis();
    }

    synchronized long lastActivity() {
        return lastActivity;
    }

    /** The confirmed messages whose fate is unknown. */
    synchronized int missing() {
        return without(confirmed, finished, inDoubt, dead, remaining).cardinality();
    }

    synchronized int unanswered() {
        if (shape.replies().equals("none")) {
            return 0;
        }
        return (int) without(finished, answered).stream().filter(number -> !shape.requesterLeaves(number)).count();
    }

    synchronized String toJson(int breaks, long start) {
        int stranded = without(remaining, finished).cardinality();
        return String.format(
                Locale.ROOT,
                "{\"confirmed\": %d, \"lost\": %d, \"stranded\": %d, \"repeats\": %d, \"dead_letters\": %d, \"unanswered\": %d,"
                        + " \"failed_commits\": %d, \"broken_connections\": %d, \"drain_seconds\": %.1f}",
                confirmed.cardinality(),
                missing(),
                stranded,
                repeats + remaining.cardinality() - stranded,
                dead.stream().filter(number -> !shape.isPoison(number)).count(),
                unanswered(),
                failedCommits,
                breaks,
                Math.max(0, lastProgress - start) / 1e3);
    }

    private static BitSet without(BitSet all, BitSet... others) {
        BitSet rest = (BitSet) all.clone();
        for (BitSet other : others) {
            rest.andNot(other);
        }
        return rest;
    }
}
