//! Describes the policy and the limits of a destination, with the origin of each value.

use replicamq_config::effective_policy::{self, Setting, Source};
use replicamq_config::{Config, Share};
use replicamq_core::Address;
use replicamq_core::admin::Destination;
use replicamq_core::explain::{Effective, Limit};
use replicamq_proto::admin::v1 as wire;

const SHARE: &str = "three quarters of store_bytes_max";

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
        key: limit.key.to_owned(),
        unit: limit.unit.to_owned(),
        used: limit.used,
        max: limit.max,
        is_shared: limit.is_shared,
        origin: match limit.key {
            "store_bytes_max" => configured(config.limits.store_bytes_max),
            "temp_bytes_max" => configured(config.limits.temp_bytes_max),
            "queue_bytes_max" if effective.policy.queue_bytes_max == 0 => SHARE.to_owned(),
            "topic_bytes_max" if effective.policy.topic_bytes_max == 0 => SHARE.to_owned(),
            key => {
                let setting = policy.iter().find(|setting| setting.key == key);
                setting
                    .map(|setting| setting.origin.clone())
                    .unwrap_or_default()
            }
        },
    };
    wire::DestinationDetail {
        limits: effective.limits.iter().map(limit).collect(),
        policy,
        ..Default::default()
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
