//! A disk that is short of space blocks what would be stored, and nothing else.

use super::harness::{A, B, C, D, Harness, message, volatile};
use crate::{DiskShortage, Limits, Schedule, TransactionId};

#[test]
fn stored_sends_wait_for_disk_space_while_consumers_continue() {
    let mut harness = Harness::connected(Limits::default());
    harness.send(A, "/queue/q", "old");
    harness.run();
    harness.broker.set_disk_shortage(Some(DiskShortage {
        free_bytes_min: 1 << 20,
        is_exhausted: false,
    }));
    let in_memory = harness.send_with(A, volatile("/queue/v", "v"), |_| {});
    let plain = harness.send(A, "/queue/q", "new");
    let scheduled = harness.send_with(C, message("/queue/q", "later"), |send| {
        send.schedule = Some(Schedule {
            delay_ms: 60_000,
            ..Schedule::default()
        });
    });
    harness.connect(D, None);
    harness.begin(D, 1);
    harness.send_with(D, message("/queue/q", "transacted"), |send| {
        send.transaction = Some(TransactionId(1));
    });
    let committed = harness.commit_transaction(D, 1);
    harness.subscribe(B, 1, "/queue/q");
    harness.run();
    let old = harness.delivered().remove(0);
    let acknowledged = harness.accept(&old);
    harness.tick(2_000);
    harness.run();
    assert!(harness.has_receipt(in_memory) && harness.has_receipt(acknowledged));
    let blocked = [plain, scheduled, committed];
    assert_eq!(blocked.map(|one| harness.has_receipt(one)), [false; 3]);

    harness.broker.set_disk_shortage(None);
    harness.tick(3_000);
    harness.run();
    assert_eq!(blocked.map(|one| harness.has_receipt(one)), [true; 3]);
}
