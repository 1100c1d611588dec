import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;

/** What the application did with each message of one queue or durable subscription. */
final class Ledger {
    enum Kind { SOUND, EXPIRING, FAILING }

    private static final class Entry {
        Kind kind;
        int finishes;
        int commits;
        int unacknowledgedCommits;
        int receipts;
        boolean needsReceipt;
        boolean wasAbandoned;
        boolean isInDoubt;
        boolean isOverdue;
        boolean isLeftOver;
        String deadLetterCause;

        String fault() {
            if (deadLetterCause != null && kind != Kind.FAILING && !(kind == Kind.EXPIRING && deadLetterCause.contains("expired"))) {
                return "sound dead letter: " + deadLetterCause;
            }
            if (Math.max(commits, receipts) - unacknowledgedCommits > 1) {
                return "committed twice";
            }
            if (needsReceipt && receipts == 0) {
                return "committed without the transaction's send";
            }
            if (finishes == 0 && receipts == 0 && deadLetterCause == null && !isInDoubt && !isLeftOver && kind != Kind.EXPIRING) {
                return "lost";
            }
            return isOverdue ? "stalled" : null;
        }
    }

    private final String name;
    private final Map<String, Entry> entries = new LinkedHashMap<>();
    /** Messages that have yet to be finished or dead-lettered. */
    private final Set<String> pending = new LinkedHashSet<>();
    private int finishes;

    Ledger(String name) {
        this.name = name;
    }

    /** Returns the new message's label. */
    synchronized String add(Kind kind) {
        String label = name + "#" + entries.size();
        Entry entry = new Entry();
        entry.kind = kind;
        entries.put(label, entry);
        if (kind != Kind.EXPIRING) {
            pending.add(label);
        }
        return label;
    }

    synchronized boolean isFailing(String label) {
        return entries.get(label).kind == Kind.FAILING;
    }

    /** Lets the application abandon each message once, so that it never exhausts a sound message's redeliveries. */
    synchronized boolean tryAbandon(List<String> labels) {
        if (labels.stream().anyMatch(label -> entries.get(label).wasAbandoned)) {
            return false;
        }
        labels.forEach(label -> entries.get(label).wasAbandoned = true);
        return true;
    }

    synchronized void finished(String label) {
        resolve(label).finishes++;
        finishes++;
    }

    synchronized void committed(String label, boolean needsReceipt) {
        Entry entry = entries.get(label);
        entry.commits++;
        entry.needsReceipt |= needsReceipt;
    }

    /** The client left the message out of a commit, so the broker must deliver it again. */
    synchronized void unacknowledged(String label) {
        entries.get(label).unacknowledgedCommits++;
    }

    /** The connection broke during the commit, and no receipt can show the outcome. */
    synchronized void inDoubt(String label) {
        resolve(label).isInDoubt = true;
    }

    synchronized void receipt(String label) {
        resolve(label).receipts++;
    }

    synchronized void deadLetter(String label, String cause) {
        resolve(label).deadLetterCause = cause;
    }

    /** The broker still had the message after all consumers had left. */
    synchronized void leftOver(String label) {
        entries.get(label).isLeftOver = true;
    }

    synchronized void overdue(Collection<String> labels) {
        labels.stream().filter(pending::contains).forEach(label -> entries.get(label).isOverdue = true);
    }

    synchronized Set<String> pending() {
        return Set.copyOf(pending);
    }

    synchronized int finishes() {
        return finishes;
    }

    /** Only meaningful once the left-over messages, receipts and dead letters have been read. */
    synchronized List<String> faults() {
        List<String> faults = new ArrayList<>();
        entries.forEach((label, entry) -> {
            if (entry.fault() != null) {
                faults.add(label + " " + entry.fault());
            }
        });
        return faults;
    }

    synchronized String summary() {
        long finished = count(entry -> entry.finishes > 0);
        return String.format("%-32s sent=%d finished=%d repeats=%d expired=%d rejected=%d in_doubt=%d left_over=%d unacknowledged=%d",
                name, entries.size(), finished, finishes - finished,
                count(entry -> entry.kind == Kind.EXPIRING && entry.finishes == 0),
                count(entry -> entry.kind == Kind.FAILING && entry.deadLetterCause != null),
                count(entry -> entry.isInDoubt && entry.finishes == 0), count(entry -> entry.isLeftOver),
                count(entry -> entry.unacknowledgedCommits > 0));
    }

    private Entry resolve(String label) {
        pending.remove(label);
        return entries.get(label);
    }

    private long count(Predicate<Entry> condition) {
        return entries.values().stream().filter(condition).count();
    }
}
