//! Describes who fills a limit, in the same words for `status`, the commands and the console.

use crate::admin::v1::{EffectiveLimit, Occupant};

impl EffectiveLimit {
    /// A sentence that names the largest users; empty if there are none. `size` formats a number of bytes.
    pub fn describe_largest(&self, size: fn(u64) -> String) -> String {
        let describe = |one: &Occupant| {
            let (bytes, destination) = (size(one.bytes), &one.destination);
            match (one.is_charged, destination.contains(['*', '>'])) {
                (false, _) => format!("{bytes} in {destination}"),
                (true, false) => {
                    format!("{bytes} in dead letters and scheduled messages of {destination}")
                }
                (true, true) => format!("{bytes} in MQTT sessions for {destination}"),
            }
        };
        let all: Vec<String> = self.largest.iter().map(describe).collect();
        if all.is_empty() {
            return String::new();
        }
        format!("Largest: {}.", all.join("; "))
    }
}
