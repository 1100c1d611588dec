//! The settings of a `[[network]]` table as a file writes them, with their documentation.

use std::fmt;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::str::FromStr;

use replicamq_core::network::BridgeOptions;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{AllowedAddress, NetworkUri};
use crate::hints::same_name;
use crate::policy::Names;
use crate::value::Secret;

/// The name of the tables.
pub(crate) const NETWORK: &str = "network";

const PREFETCH_MAX: u32 = 100_000;

macro_rules! settings {
    ($( $(#[doc = $doc:literal])+ $name:ident: $type:ty, $default:literal, $activemq:literal; )+) => {
        /// One `[[network]]`; `None` where it says nothing.
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct Table {
            $(
                #[serde(default, deserialize_with = "crate::quoted::optional")]
                pub(crate) $name: Option<$type>,
            )+
        }

        pub(crate) const SETTINGS: &[&str] = &[$( stringify!($name), )+];

        /// The name, default, description and ActiveMQ name of each setting.
        pub(super) const DOCUMENTED: &[[&str; 4]] =
            &[$( [stringify!($name), $default, concat!($($doc),+), $activemq], )+];
    };
}

settings! {
    /// The brokers to dial: `static:(…)`, `masterslave:(…)`, `multicast://GROUP` or `zookeeper:/PATH`; required
    uri: NetworkUri, "", "uri";
    /// The connector's name in the status and the log; connectors to the same broker need different names
    name: String, r#""NC""#, "name";
    /// Forward messages in both directions over the one connection
    duplex: bool, "false", "duplex";
    /// The user name with which the bridge logs in on both brokers
    user: String, "", "userName";
    /// The password of `user`
    password: Secret, "", "password";
    /// A file containing the password, as an alternative to `password`
    password_file: PathBuf, "", "";
    /// The default of `message_ttl` and `consumer_ttl`
    network_ttl: Hops, "1", "networkTTL";
    /// How many bridges a message may cross; -1 means no limit
    message_ttl: Hops, "1", "messageTTL";
    /// How many bridges a consumer's demand may cross; -1 means no limit
    consumer_ttl: Hops, "1", "consumerTTL";
    /// After a reconnection, messages for a remote durable subscription wait until the remote broker announces it again
    dynamic_only: bool, "false", "dynamicOnly";
    /// The unconfirmed messages on the bridge for each destination
    prefetch: Prefetch, "1000", "prefetchSize";
    /// Prefer local consumers to remote ones, and near ones to distant ones
    decrease_network_consumer_priority: bool, "false", "decreaseNetworkConsumerPriority";
    /// The decreased priority of a consumer that is one bridge away, from -128 to 127
    consumer_priority_base: i8, "-5", "consumerPriorityBase";
    /// Count the remote consumers of a queue that have the same selector as one consumer
    conduit_subscriptions: bool, "true", "conduitSubscriptions";
    /// With `compatibility = "activemq"`, apply `conduit_subscriptions` also to consumers beyond the remote broker
    conduit_network_queue_subscriptions: bool, "false", "conduitNetworkQueueSubscriptions";
    /// Serve a queue consumer that can be reached by several routes over the shortest only
    suppress_duplicate_queue_subscriptions: bool, "false", "suppressDuplicateQueueSubscriptions";
    /// Ask ActiveMQ for its offline durable subscriptions to the dynamically included destinations
    sync_durable_subs: bool, "false", "syncDurableSubs";
    /// Forward only `statically_included_destinations`, and ignore remote consumers
    static_bridge: bool, "false", "staticBridge";
    /// Forward messages for temporary destinations, as request and reply need
    bridge_temp_destinations: bool, "true", "bridgeTempDestinations";
    /// The destinations that are forwarded on demand, such as `["queue://orders.>"]`; an empty list means all
    dynamically_included_destinations: Items<Destination>, "[]", "dynamicallyIncludedDestinations";
    /// The destinations that are forwarded even without a remote consumer
    statically_included_destinations: Items<Destination>, "[]", "staticallyIncludedDestinations";
    /// The destinations that are never forwarded
    excluded_destinations: Items<Destination>, "[]", "excludedDestinations";
    /// The discovered addresses that may be dialed: IP addresses, blocks such as `10.0.0.0/8`, host names and `*.DOMAIN`
    allowed_addresses: Items<AllowedAddress>, "", "";
    /// A PEM file with the CA certificates used to verify `ssl://` addresses, instead of the system's
    tls_ca: PathBuf, "", "";
    /// A PEM file with the client certificate for brokers that request one
    tls_certificate: PathBuf, "", "";
    /// A PEM file with the unencrypted private key for `tls_certificate`
    tls_key: PathBuf, "", "";
}

pub const REFERENCE_HEADINGS: [&str; 4] = ["Setting", "Default", "Description", "In ActiveMQ"];

/// The settings as rows of the configuration reference.
pub fn reference_rows() -> impl Iterator<Item = [String; 4]> {
    let code = |text: &str| match text {
        "" => String::new(),
        _ => format!("`{text}`"),
    };
    DOCUMENTED.iter().map(move |[name, default, text, other]| {
        [
            code(name),
            code(default),
            text.trim().to_owned(),
            code(other),
        ]
    })
}

/// The setting that an ActiveMQ attribute, or a setting in another spelling, stands for.
pub(crate) fn setting_for(name: &str) -> Option<&'static str> {
    let is_tls_file = name.starts_with("tls_");
    let name = name
        .strip_suffix("_file")
        .filter(|_| is_tls_file)
        .unwrap_or(name);
    let mut settings = DOCUMENTED.iter();
    settings.find_map(|[setting, .., other]| {
        let is_alias = !other.is_empty() && same_name(name, other);
        (is_alias || same_name(name, setting)).then_some(*setting)
    })
}

impl Table {
    pub(crate) fn options(&self) -> BridgeOptions {
        let usual = BridgeOptions::default();
        let hops = |own: Option<Hops>, usual| own.or(self.network_ttl).map_or(usual, |it| it.0);
        let addresses = |list: &Option<Items<Destination>>| {
            let destinations = list.iter().flat_map(|list| &list.0);
            destinations.map(Destination::to_string).collect()
        };
        BridgeOptions {
            name: self
                .name
                .as_deref()
                .map_or(usual.name, |it| it.trim().into()),
            duplex: self.duplex.unwrap_or(usual.duplex),
            message_ttl: hops(self.message_ttl, usual.message_ttl),
            consumer_ttl: hops(self.consumer_ttl, usual.consumer_ttl),
            dynamic_only: self.dynamic_only.unwrap_or(usual.dynamic_only),
            prefetch: self.prefetch.map_or(usual.prefetch, |count| count.0),
            decrease_consumer_priority: self
                .decrease_network_consumer_priority
                .unwrap_or(usual.decrease_consumer_priority),
            consumer_priority_base: self
                .consumer_priority_base
                .unwrap_or(usual.consumer_priority_base),
            conduit_network_queue_subscriptions: self
                .conduit_network_queue_subscriptions
                .unwrap_or(usual.conduit_network_queue_subscriptions),
            conduit_subscriptions: self
                .conduit_subscriptions
                .unwrap_or(usual.conduit_subscriptions),
            suppress_duplicate_queue_subscriptions: self
                .suppress_duplicate_queue_subscriptions
                .unwrap_or(usual.suppress_duplicate_queue_subscriptions),
            sync_durable_subscriptions: self
                .sync_durable_subs
                .unwrap_or(usual.sync_durable_subscriptions),
            static_bridge: self.static_bridge.unwrap_or(usual.static_bridge),
            temporary_destinations: self
                .bridge_temp_destinations
                .unwrap_or(usual.temporary_destinations),
            included_destinations: addresses(&self.dynamically_included_destinations),
            static_destinations: addresses(&self.statically_included_destinations),
            excluded_destinations: addresses(&self.excluded_destinations),
        }
    }
}

/// A number of bridges; `None`, written -1, is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "i64", into = "i64")]
pub(crate) struct Hops(Option<u32>);

impl TryFrom<i64> for Hops {
    type Error = String;

    /// The limit is that of the Java `int` in which ActiveMQ reads it.
    fn try_from(number: i64) -> Result<Self, String> {
        match i32::try_from(number) {
            Ok(-1) => Ok(Self(None)),
            Ok(hops @ 1..) => Ok(Self(Some(hops.unsigned_abs()))),
            _ => Err(format!(
                "`{number}` is not a valid number of bridges: write 1 or more, or -1 for no limit"
            )),
        }
    }
}

impl From<Hops> for i64 {
    fn from(hops: Hops) -> Self {
        hops.0.map_or(-1, Self::from)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "i64")]
pub(crate) struct Prefetch(u32);

impl TryFrom<i64> for Prefetch {
    type Error = String;

    fn try_from(number: i64) -> Result<Self, String> {
        match u32::try_from(number) {
            Ok(count @ 1..=PREFETCH_MAX) => Ok(Self(count)),
            _ => Err(format!(
                "`{number}` is not a valid prefetch: write 1 to {PREFETCH_MAX}"
            )),
        }
    }
}

/// `queue://NAME` or `topic://NAME`, perhaps with wildcards.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Destination(String);

impl FromStr for Destination {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        for kind in ["queue", "topic"] {
            let name = text.strip_prefix(&format!("{kind}://"));
            if let Some(name) = name.or_else(|| text.strip_prefix(&format!("/{kind}/"))) {
                let name: Names = name.trim().parse()?;
                return Ok(Self(format!("{kind}://{name}")));
            }
        }
        Err(format!(
            "`{text}` is not a queue or topic: write \"queue://NAME\" or \"topic://NAME\""
        ))
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A list that is written as an array or as comma-separated text, and shown as an array.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Items<T>(pub(crate) Vec<T>);

impl<T: fmt::Display> Serialize for Items<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(T::to_string))
    }
}

impl<'de, T: FromStr<Err = String>> Deserialize<'de> for Items<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ItemsVisitor(PhantomData))
    }
}

struct ItemsVisitor<T>(PhantomData<T>);

impl<'de, T: FromStr<Err = String>> Visitor<'de> for ItemsVisitor<T> {
    type Value = Items<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of texts in quotes, such as [\"a\", \"b\"]")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Items<T>, E> {
        let items = text.split(',').map(crate::trim_text);
        let items = items.filter(|item| !item.is_empty()).map(|item| {
            if item.contains(char::is_control) {
                return Err(format!("{item:?} has a control character"));
            }
            item.parse()
        });
        let items: Result<_, _> = items.collect();
        items.map(Items).map_err(E::custom)
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, array: A) -> Result<Items<T>, A::Error> {
        let items = Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(array))?;
        self.visit_str(&items.join(","))
    }
}
