//! Selects the content of an export or import by the patterns on the command line.

use anyhow::{Context, bail};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use replicamq_core::{Address, DestinationKind, Pattern};
use replicamq_proto::archive::v1::{Entry, Target, TargetKind};
use sha2::{Digest, Sha256};

#[derive(Debug, Args)]
pub(super) struct SelectionArgs {
    /// Queues (orders, /queue/orders.>), or topics for their subscriptions and retained messages (/topic/prices.*) [default: all]
    #[arg(value_name = "DESTINATION")]
    destinations: Vec<String>,

    /// Leave out scheduled messages
    #[arg(long)]
    no_scheduled: bool,

    /// Leave out MQTT sessions and retained messages
    #[arg(long)]
    no_mqtt: bool,
}

#[derive(Debug)]
struct Rule {
    address: String,
    kind: DestinationKind,
    pattern: Pattern,
    has_matched: bool,
}

/// Without rules, it selects everything.
#[derive(Debug)]
pub(super) struct Selection {
    rules: Vec<Rule>,
    with_scheduled: bool,
    /// Whether any MQTT session or retained message can be selected.
    pub(super) with_mqtt: bool,
}

impl SelectionArgs {
    pub(super) fn parse(&self) -> anyhow::Result<Selection> {
        let mut rules = Vec::new();
        for text in &self.destinations {
            for address in Address::parse_all(text, usize::MAX)? {
                let pattern = Pattern::parse(address.name).ok();
                rules.push(Rule {
                    address: address.to_string(),
                    kind: address.kind,
                    pattern: pattern.context("the wildcard > must be the last segment")?,
                    has_matched: false,
                });
            }
        }
        let with_scheduled = !self.no_scheduled;
        let has_topics =
            rules.is_empty() || rules.iter().any(|rule| rule.kind == DestinationKind::Topic);
        Ok(Selection {
            with_mqtt: has_topics && !self.no_mqtt,
            rules,
            with_scheduled,
        })
    }
}

impl Selection {
    /// The target of scheduled or retained messages is selected as a whole, and then [`Self::has_entry`] decides.
    pub(super) fn has_target(&mut self, target: &Target) -> bool {
        match target.kind() {
            TargetKind::Queue => self.has_address(&format!("/queue/{}", target.name)),
            TargetKind::Durable => self.has_address(&target.topics),
            TargetKind::Scheduled => self.with_scheduled,
            TargetKind::MqttSession => self.with_mqtt && self.has_session(target),
            TargetKind::MqttShare => self.with_mqtt && self.has_address(&target.topics),
            TargetKind::Retained => self.with_mqtt,
            TargetKind::Unspecified => false,
        }
    }

    pub(super) fn has_entry(&mut self, entry: &Entry) -> bool {
        (entry.message.as_ref()).is_some_and(|message| self.has_address(&message.destination))
    }

    fn has_session(&mut self, target: &Target) -> bool {
        let mut is_selected = self.rules.is_empty();
        for one in target.mqtt_session.iter().flat_map(|it| &it.subscriptions) {
            is_selected |= self.has_address(&format!("/topic/{}", one.pattern));
        }
        is_selected
    }

    /// A short text that differs between selections.
    pub(super) fn fingerprint(&self) -> String {
        let addresses: Vec<&str> = self.rules.iter().map(|rule| &*rule.address).collect();
        BASE64_STANDARD.encode(Sha256::digest(addresses.join(",")))
    }

    /// A wildcard in `text` counts as an ordinary segment.
    pub(super) fn has_address(&mut self, text: &str) -> bool {
        let mut is_selected = self.rules.is_empty();
        let addresses = Address::parse_all(text, usize::MAX).unwrap_or_default();
        for rule in &mut self.rules {
            let matches =
                |one: &Address<'_>| one.kind == rule.kind && rule.pattern.matches(one.name);
            if addresses.iter().any(matches) {
                (rule.has_matched, is_selected) = (true, true);
            }
        }
        is_selected
    }

    /// Fails if a pattern has selected nothing so far, which usually means a typing error.
    pub(super) fn check_matched(&self, remedy: &str) -> anyhow::Result<()> {
        match self.rules.iter().find(|rule| !rule.has_matched) {
            Some(rule) => bail!(
                "{} matches no queue, durable subscription or scheduled message, and no MQTT session or retained message: {remedy}",
                rule.address
            ),
            None => Ok(()),
        }
    }
}
