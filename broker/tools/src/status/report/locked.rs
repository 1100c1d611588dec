//! The parts of the text report that differ when a lock in a shared directory or a database selects the master.

use replicamq_config::ReportedStore;

use super::{Member, Report};
use crate::terminal::table;

impl Report {
    /// Whether a lock in a shared directory or a database selects the master.
    pub(crate) fn has_locked_store(&self) -> bool {
        ReportedStore::parse(&self.store).is_locked()
    }

    pub(super) fn store_line(&self, master: &str) -> String {
        let kind = match ReportedStore::parse(&self.store) {
            ReportedStore::Shared => "shared directory",
            ReportedStore::Sql => "database",
            _ => "journaled database",
        };
        let (location, epoch) = (&self.store_location, self.epoch);
        format!("{kind} {location}  epoch {epoch}  master {master}")
    }

    pub(super) fn broker_table(&self) -> Vec<String> {
        let cells = |one: &Member| {
            [&one.node, &one.role, &one.client_addresses]
                .map(String::clone)
                .to_vec()
        };
        let rows: Vec<Vec<String>> = self.members.iter().map(cells).collect();
        table(&["NODE", "ROLE", "CLIENTS"], &rows)
    }
}

#[cfg(test)]
mod tests {
    use replicamq_proto::admin::v1::{MemberStatus, StatusResponse};

    use super::*;

    fn report(roles: [&str; 2]) -> Report {
        let member = |(node, role): (&str, &str)| MemberStatus {
            node: node.to_owned(),
            role: role.to_owned(),
            client_addresses: format!("tcp://{node}:61616"),
            ..MemberStatus::default()
        };
        Report::from(StatusResponse {
            store: "sql".to_owned(),
            store_location: "postgres://db:5432/mq".to_owned(),
            zookeeper: "unused".to_owned(),
            replicas: 1,
            epoch: 4,
            master: "a".to_owned(),
            members: ["a", "b"].into_iter().zip(roles).map(member).collect(),
            ..StatusResponse::default()
        })
    }

    #[test]
    fn the_store_replaces_zookeeper_and_the_log_positions() {
        let report = report(["master", "standby"]);
        assert_eq!(
            report.lines()[..5],
            [
                "database postgres://db:5432/mq  epoch 4  master a",
                "",
                "NODE  ROLE     CLIENTS",
                "a     master   tcp://a:61616",
                "b     standby  tcp://b:61616",
            ]
        );
        let json = serde_json::to_value(&report).unwrap();
        assert_eq!(json["store"], "sql");
        assert_eq!(json["store_location"], "postgres://db:5432/mq");
    }
}
