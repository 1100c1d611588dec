//! QoS 0 messages for a subscriber that is behind.

use super::*;
use crate::broker::tests::topic_spill::{blocking, tight};

fn burst(harness: &mut Harness) {
    for _ in 0..100 {
        harness.publish(A, publication("t", "x", 0));
    }
}

#[test]
fn qos_0_is_dropped_only_for_a_stalled_subscriber_of_a_dropping_topic() {
    for (settings, kept) in [(Settings::default(), 100), (blocking(0), 200)] {
        for filter in ["t", "group/t"] {
            let mut harness = started(tight(">", settings.clone()));
            harness.open(B, "b", CLEAN);
            harness.listen(B, filter, at(0));
            burst(&mut harness);
            harness.idle(40);
            burst(&mut harness);
            assert_eq!(harness.texts().len(), kept);
            burst(&mut harness);
            assert_eq!(harness.texts().len(), 100);
        }
    }
}

#[test]
fn qos_0_blocks_at_a_full_store_only_on_a_lossless_topic() {
    for (settings, blocks) in [(Settings::default(), false), (blocking(0), true)] {
        let mut harness = started(Limits {
            store_bytes_max: 10_000,
            ..tight(">", settings)
        });
        harness.open(B, "b", CLEAN);
        harness.listen(B, "t", at(0));
        burst(&mut harness);
        assert_eq!(harness.waiting.contains_key(&A), blocks);
        assert_eq!(harness.texts().len() == 100, blocks);
    }
}
