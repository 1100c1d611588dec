//! `Eq` and `Hash` for `DestinationStatus`. They are public API, but prost does not derive them beside floating-point fields.

use std::hash::{Hash, Hasher};

use crate::admin::v1::DestinationStatus;

/// The floating-point fields are durations, which a broker never reports as NaN.
impl Eq for DestinationStatus {}

impl Hash for DestinationStatus {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.kind, &self.name, self.enqueued, self.dequeued).hash(state);
    }
}

#[cfg(test)]
mod tests {
    use std::hash::DefaultHasher;

    use super::*;

    fn hash_of(key: &(impl Eq + Hash)) -> u64 {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        hasher.finish()
    }

    #[test]
    fn equal_statuses_have_equal_hashes() {
        let status = |name: &str, enqueue_time_min_ms| DestinationStatus {
            name: name.to_owned(),
            enqueue_time_min_ms,
            ..DestinationStatus::default()
        };
        assert_eq!(hash_of(&status("a", 0.0)), hash_of(&status("a", -0.0)));
        assert_ne!(hash_of(&status("a", 0.0)), hash_of(&status("b", 0.0)));
    }
}
