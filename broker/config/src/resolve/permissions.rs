//! Collects the permission rules, and warns about those that cannot work as they are meant.

use replicamq_core::Permissions;

use super::Resolver;
use crate::permission::PERMISSION;
use crate::refusal::Refusal;
use crate::{Config, Language};

/// ActiveMQ's JMS clients subscribe to these topics when they connect.
const CLIENT_ADVISORIES: [&str; 2] = ["ActiveMQ.Advisory.TempQueue", "ActiveMQ.Advisory.TempTopic"];

impl Resolver {
    pub(super) fn permissions(&self) -> Result<Permissions, Refusal> {
        let mut rules = Vec::new();
        for (index, table) in self.keys.permission.iter().enumerate() {
            rules.extend(table.rules(self.origins.of_table(PERMISSION, index))?);
        }
        Ok(Permissions::new(rules))
    }
}

impl Config {
    /// Warnings about rules and roles that probably do not have the intended effect.
    pub fn permission_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let has_rules = !self.permissions.is_empty();
        if !self.clients.is_empty() && !self.authentication.is_required() {
            if has_rules {
                warnings.push("there are [[permission]] rules, but no users are configured: every client is the user anonymous, in the group anonymous (set users_file)".to_owned());
            }
            if self.populate_jmsx_user_id && self.definitions_file.is_none() {
                warnings.push("populate_jmsx_user_id is set, but no users are configured: clients' messages get no JMSXUserID (set users_file)".to_owned());
            }
        }
        let authentication = &self.authentication;
        let roles_are_for_clients = authentication.is_required()
            && (authentication.console.is_empty() || authentication.console.shares_roles);
        if roles_are_for_clients && !has_rules && !self.admin_access.roles.is_empty() {
            warnings.push("there are roles, but no [[permission]] rules: every user, even a monitor, can send to and consume from every destination (add rules, or move the operators to admin_realm)".to_owned());
        }
        let mut issuers = authentication.issuers.iter();
        if !has_rules
            && let Some(issuer) =
                issuers.find(|it| !it.audience.is_empty() && it.required_claims.is_empty())
        {
            let remedy = "add [[permission]] rules, or set required_claims";
            warnings.push(format!(
                "every account of the issuer {} can use every destination: {remedy}",
                issuer.name
            ));
        }
        let mut ports = self.clients.iter();
        let has_openwire = ports.any(|port| port.language == Language::OpenWire);
        let is_unreadable = |topic: &&str| !self.permissions.has_readers(topic);
        if let Some(topic) = CLIENT_ADVISORIES.into_iter().find(is_unreadable)
            && has_rules
            && has_openwire
        {
            warnings.push(format!(
                "no [[permission]] grants read on the topic {topic}: JMS clients cannot connect unless they set jms.watchTopicAdvisories=false (add topic = \"ActiveMQ.Advisory.>\" with read = \"*\")"
            ));
        }
        warnings
    }
}
