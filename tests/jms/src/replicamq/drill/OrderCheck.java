package replicamq.drill;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.activemq.transport.DefaultTransportListener;

/** Counts duplicate and reordered orders. Each reconnection excuses one of them, within the next few commits. */
final class OrderCheck extends DefaultTransportListener {
    static final int GRACE_COMMITS = 3;

    private final Set<Integer> committed = new HashSet<>();
    private final List<String> violations = new ArrayList<>();
    private int lastCommitted = -1;
    private int graceCommits;
    private int reconnections;
    private int duplicates;
    private int reorderings;

    @Override
    public synchronized void transportInterupted() {
        reconnections++;
        graceCommits = GRACE_COMMITS;
    }

    /** Whether the order follows the committed ones and those of the open transaction. If not, it is counted. */
    synchronized boolean isInSequence(int position, List<Integer> open) {
        boolean isDuplicate = committed.remove(position) || open.contains(position);
        int previous = open.isEmpty() ? lastCommitted : open.get(open.size() - 1);
        if (isDuplicate) {
            duplicates++;
        } else if (position < previous) {
            reorderings++;
        } else {
            return true;
        }
        if (graceCommits == 0) {
            violations.add(position + (isDuplicate ? " again" : " after " + previous));
        }
        graceCommits = 0;
        lastCommitted = -1;
        return false;
    }

    synchronized void committed(List<Integer> positions) {
        if (!positions.isEmpty()) {
            committed.addAll(positions);
            lastCommitted = positions.get(positions.size() - 1);
            graceCommits = Math.max(0, graceCommits - 1);
        }
    }

    synchronized List<String> violations() {
        return List.copyOf(violations);
    }

    @Override
    public synchronized String toString() {
        return String.format("billing     reconnections: %d, duplicates: %d, reorderings: %d, not directly after a reconnection: %s",
                reconnections, duplicates, reorderings, violations);
    }
}
