//! Describes the policy and the limits of a destination, with the origin of each value.

use replicamq_config::effective_policy::{self, Setting, Source};
use replicamq_config::{Config, Share};
use replicamq_core::Address;
use replicamq_core::admin::Destination;
use replicamq_core::explain::{ALLOWANCE, Effective, Limit, Occupant};
use replicamq_proto::admin::v1 as wire;

const SHARE: &str = "three times the free space of the store";

/// Sets only `policy` and `limits`.
pub(super) fn detail(
    config: &Config,
    destination: &Destination,
    effective: &Effective,
) -> wire::DestinationDetail {
    let address = Address {
        kind: destination.kind,
        name: &destination.name,
    };
    let settings = effective_policy::settings(config, address, &effective.policy);
    let policy: Vec<_> = settings
        .into_iter()
        .map(|one| setting(one, address))
        .collect();
    let limit = |limit: &Limit| wire::EffectiveLimit {
        origin: match limit.key {
            "store_bytes_max" => configured(config.limits.store_bytes_max),
            "temp_bytes_max" => configured(config.limits.temp_bytes_max),
            "queue_bytes_max" if effective.policy.queue_bytes_max == 0 => SHARE.to_owned(),
            "topic_bytes_max" if effective.policy.topic_bytes_max == 0 => SHARE.to_owned(),
            "total_bytes_max" => format!("the policy for {}", limit.scope),
            ALLOWANCE => format!("{SHARE}, for its dead letters and scheduled messages"),
            key => {
                let setting = policy.iter().find(|setting| setting.key == key);
                setting
                    .map(|setting| setting.origin.clone())
                    .unwrap_or_default()
            }
        },
        ..usage(limit)
    };
    wire::DestinationDetail {
        limits: effective.limits.iter().map(limit).collect(),
        policy,
        ..Default::default()
    }
}

/// A limit without its origin.
pub(super) fn usage(limit: &Limit) -> wire::EffectiveLimit {
    let occupant = |one: &Occupant| wire::Occupant {
        destination: one.destination.clone(),
        is_charged: one.is_charged,
        bytes: one.bytes,
    };
    wire::EffectiveLimit {
        key: limit.key.to_owned(),
        unit: limit.unit.to_owned(),
        used: limit.used,
        max: limit.max,
        is_shared: limit.is_shared,
        origin: String::new(),
        scope: limit.scope.clone(),
        largest: limit.largest.iter().map(occupant).collect(),
    }
}

fn configured(share: Share) -> String {
    match share {
        Share::Percent(_) => format!("the master's configuration: {share} of the store's capacity"),
        Share::Bytes(_) => "the master's configuration".to_owned(),
    }
}

fn setting(setting: Setting, address: Address<'_>) -> wire::EffectiveSetting {
    let (source, origin, pattern) = match setting.source {
        Source::Default => ("default", "default".to_owned(), String::new()),
        Source::BuiltIn(reason) => ("built_in", reason.to_owned(), String::new()),
        Source::Policy { number, pattern } => {
            let origin = format!("policy {number} ({} {pattern})", address.kind.as_str());
            ("policy", origin, pattern)
        }
    };
    wire::EffectiveSetting {
        key: setting.key.to_owned(),
        value: setting.value,
        source: source.to_owned(),
        origin,
        pattern,
    }
}
