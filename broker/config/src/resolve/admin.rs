//! Resolves the keys that guard the admin port, and warns of ports without a guard.

use std::ops::RangeInclusive;

use super::Resolver;
use crate::admin::{AdminAccess, Names, Roles};
use crate::{ANY_ORIGIN, Listen, Refusal};

const CONNECTIONS: RangeInclusive<u32> = 16..=100_000;

impl Resolver {
    pub(super) fn admin_access(
        &mut self,
        admin: Option<&Listen>,
        hostname: &str,
    ) -> Result<AdminAccess, Refusal> {
        let groups = |names: &Option<Names>| names.clone().unwrap_or_default().0;
        let roles = Roles {
            admin: groups(&self.keys.admin_groups),
            operator: groups(&self.keys.operator_groups),
            team: groups(&self.keys.team_groups),
            monitor: groups(&self.keys.monitor_groups),
        };
        let has_own_users =
            self.keys.admin_realm.is_some() || self.keys.admin_users_properties.is_some();
        if has_own_users && roles.is_empty() {
            self.warnings.push("the console has its own users, but no group has a role: set admin_groups, operator_groups or monitor_groups".to_owned());
        }
        let is_restricted = has_own_users || !roles.is_empty() || !self.keys.permission.is_empty();
        let requires_login = *self.keys.admin_login.get_or_insert(is_restricted);
        if is_restricted && !requires_login {
            let problem =
                "admin_login = false would let gRPC clients bypass the roles and permission rules";
            return Err(self
                .refuse("admin_login", problem.to_owned())
                .cure("remove admin_login"));
        }
        self.keys.admin_login_with_users.get_or_insert(false);
        let connections_max = *self.keys.admin_connections_max.get_or_insert(1_000);
        if !CONNECTIONS.contains(&connections_max) {
            let problem = format!("admin_connections_max = {connections_max} is out of range");
            return Err(self
                .refuse("admin_connections_max", problem)
                .cure("use a number from 16 to 100000"));
        }
        let origins = self.keys.admin_origins.clone().unwrap_or_default().0;
        if origins.iter().any(|one| one == ANY_ORIGIN || one == "null") {
            let problem = "admin_origins would let any web page use an operator's login";
            return Err(self
                .refuse("admin_origins", problem.to_owned())
                .cure("list each origin, such as \"https://hawtio.example.com\""));
        }
        Ok(AdminAccess {
            jolokia_deny: groups(&self.keys.jolokia_deny),
            roles,
            requires_login,
            hosts: admin.and_then(|admin| self.admin_hosts(admin, hostname)),
            origins,
            connections_max: connections_max as usize,
            metrics_destinations_max: *self.keys.metrics_destinations_max.get_or_insert(500)
                as usize,
        })
    }

    fn admin_hosts(&self, admin: &Listen, hostname: &str) -> Option<Vec<String>> {
        let listed: &[String] = match &self.keys.admin_hosts {
            Some(Names(listed)) if listed.iter().any(|name| name == "*") => return None,
            Some(Names(listed)) => listed,
            None if admin.bind.is_loopback() => &[],
            None => return None,
        };
        let own = [hostname, &admin.advertised.host, &admin.bind.host];
        let all = listed.iter().map(String::as_str).chain(own);
        Some(all.map(str::to_ascii_lowercase).collect())
    }
}
