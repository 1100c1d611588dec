//! The effective settings as text, for comparing two configurations and for applying one to a running node.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::Config;
use crate::keys::{Change, Keys, SETTINGS, Setting};

/// The value of each key that has one, and the `policy`, `permission` and `network` tables. Secrets are redacted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<&'static str, String>);

impl Settings {
    pub(super) fn of(keys: &Keys) -> Self {
        let mut values = serde_json::to_value(keys).expect("keys are text and numbers");
        values["policy"] = tables(&keys.policy);
        values["permission"] = tables(&keys.permission);
        values["quota"] = tables(&keys.quota);
        values["user"] = tables(&keys.user);
        values["issuer"] = tables(&keys.issuer);
        values["network"] = tables(&keys.network);
        let set = names().filter(|name| !values[name].is_null());
        Self(
            set.map(|name| (name, crate::hide_url_passwords(&values[name].to_string())))
                .collect(),
        )
    }

    pub(super) fn set(&mut self, key: &'static str, json: String) {
        self.0.insert(key, json);
    }

    /// Empty for a key without a value.
    pub fn get(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }
}

fn names() -> impl Iterator<Item = &'static str> {
    SETTINGS.iter().map(|setting| setting.name)
}

/// Leaves unset fields out, so that a release with more of them gives the same text.
fn tables(tables: &[impl serde::Serialize]) -> Value {
    let table = |table| {
        let mut value = serde_json::to_value(table).expect("settings are text and numbers");
        if let Some(fields) = value.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        value
    };
    tables.iter().map(table).collect()
}

fn is_reloadable(key: &str) -> bool {
    Setting::named(key).is_some_and(|setting| setting.change == Change::Reload)
}

/// The outcome of applying a new configuration to a running node.
#[derive(Debug)]
pub struct Reloaded {
    /// The running configuration with the reloadable settings of the new one.
    pub config: Config,
    /// The changed keys that `config` has taken over.
    pub applied: Vec<&'static str>,
    /// The changed keys that it has not.
    pub needs_restart: Vec<&'static str>,
}

impl Config {
    /// Fails if `new` turns authentication on or off, because its rules would then meet the wrong identities.
    pub fn reloaded(&self, new: Self) -> Result<Reloaded, &'static str> {
        if self.authentication.is_required() != new.authentication.is_required() {
            return Err("turning authentication on or off needs a restart");
        }
        if self.authentication.console.is_empty() != new.authentication.console.is_empty() {
            return Err("adding or removing the console's own users needs a restart");
        }
        let is_changed = |key: &&str| {
            self.settings.get(key) != new.settings.get(key) || self.secret_differs(&new, key)
        };
        let (applied, needs_restart): (Vec<_>, _) = names()
            .filter(is_changed)
            .partition(|key| is_reloadable(key));
        let mut config = Self {
            authentication: new.authentication,
            policies: new.policies,
            permissions: new.permissions,
            quotas: new.quotas,
            log: new.log,
            admin_token_login: new.admin_token_login,
            ..self.clone()
        };
        config.admin_access.roles = new.admin_access.roles;
        config.admin_access.requires_login = new.admin_access.requires_login;
        let settings = &mut config.settings.0;
        settings.retain(|key, _| !is_reloadable(key));
        settings.extend(
            new.settings
                .0
                .into_iter()
                .filter(|(key, _)| is_reloadable(key)),
        );
        Ok(Reloaded {
            config,
            applied,
            needs_restart,
        })
    }

    fn secret_differs(&self, new: &Self, key: &str) -> bool {
        let zk_password = |config: &Self| config.cluster.as_ref()?.zk_password.clone();
        let ldap_password = |config: &Self| Some(config.authentication.ldap.clone()?.bind?.1);
        let ldap_store = |config: &Self| config.authentication.ldap.as_ref()?.ca_store.clone();
        let zk_login = |config: &Self| Some(config.cluster.as_ref()?.zk_security.sasl.clone()?.1);
        let sql_password = |config: &Self| config.sql.as_ref()?.database.password.clone();
        let stores = |config: &Self| config.tls.clone().map(|it| it.stores).unwrap_or_default();
        let site_token = |config: &Self| Some(config.site.as_ref()?.token.clone());
        let site_secondary = |config: &Self| config.site.as_ref()?.secondary_token.clone();
        match key {
            "site_token" => site_token(self) != site_token(new),
            "site_secondary_token" => site_secondary(self) != site_secondary(new),
            "sql_password" => sql_password(self) != sql_password(new),
            "otlp_endpoint" => self.otlp_endpoint != new.otlp_endpoint,
            "network" => self.network != new.network,
            "secondary_token" => self.secondary_token != new.secondary_token,
            "zk_sasl_password" => zk_login(self) != zk_login(new),
            "security_token" => self.security_token != new.security_token,
            "zk_password" => zk_password(self) != zk_password(new),
            "ldap_bind_password" | "ldap_bind_password_file" => {
                !new.settings.get(key).is_empty() && ldap_password(self) != ldap_password(new)
            }
            "ldap_truststore_password" => ldap_store(self) != ldap_store(new),
            "issuer" => self.authentication.issuers != new.authentication.issuers,
            "user" => self.authentication.users != new.authentication.users,
            "tls_keystore_password" => stores(self).identity != stores(new).identity,
            "tls_truststore_password" => stores(self).trust != stores(new).trust,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Embedded;

    fn config(toml: &str) -> Config {
        let embedded = Embedded {
            texts: vec![format!("store = 'memory'\n{toml}")],
            ..Embedded::default()
        };
        embedded.load().unwrap().config
    }

    #[test]
    fn a_key_that_needs_a_restart_is_reported_by_every_reload() {
        let text =
            "log = 'debug'\nconnections_max = 7\n[[policy]]\nqueue = 'a'\nqueue_messages_max = 1";
        let running = config("");
        let first = running.reloaded(config(text)).unwrap();
        assert_eq!(first.applied, ["log", "policy"]);
        assert_eq!(first.config.policies, config(text).policies);
        assert_eq!(first.config.limits, running.limits);
        let second = first.config.reloaded(config(text)).unwrap();
        assert!(second.applied.is_empty());
        assert_eq!(second.needs_restart, ["connections_max"]);
    }
}
