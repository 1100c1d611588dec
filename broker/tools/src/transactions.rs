//! `replicamq transactions`: what waits for a transaction manager, and decisions in its place.

use clap::Args;
use replicamq_proto::admin::v1::{TransactionStatus, TransactionsRequest};
use serde_json::json;

use crate::status::{Client, NodeArgs, call};
use crate::terminal;
use replicamq_transport::clock;

/// List prepared two-phase (XA) transactions, or complete one heuristically.
///
/// A prepared transaction waits for its transaction manager to commit it or roll it back. Until then, the messages
/// acknowledged in it are not delivered to any consumer. Complete a transaction by hand only if its manager will not return.
/// A manager that does return is told the heuristic outcome, which may differ from its decision for other resources.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq transactions
  replicamq transactions --config /etc/replicamq/node.toml --json
  replicamq transactions --commit 'XID:[1197822575,globalId=0a12,branchId=01]'
  replicamq transactions --rollback 'XID:[1197822575,globalId=0a12,branchId=01]'
  replicamq transactions --forget 'XID:[1197822575,globalId=0a12,branchId=01]'")]
pub struct TransactionsArgs {
    #[command(flatten)]
    node: NodeArgs,

    /// Commit a prepared transaction
    #[arg(long, value_name = "XID", group = "decision")]
    commit: Option<String>,

    /// Roll back a prepared transaction: requeue the messages it acknowledged and discard those it sent
    #[arg(long, value_name = "XID", group = "decision")]
    rollback: Option<String>,

    /// Forget a heuristically completed transaction
    #[arg(long, value_name = "XID", group = "decision")]
    forget: Option<String>,

    /// Print a JSON object
    #[arg(long)]
    json: bool,
}

pub async fn transactions(args: TransactionsArgs) -> anyhow::Result<()> {
    let access = args.node.access()?;
    let decisions = [
        ("commit", args.commit),
        ("rollback", args.rollback),
        ("forget", args.forget),
    ];
    let decided = decisions
        .into_iter()
        .find_map(|(decision, xid)| Some((decision.to_owned(), xid?)));
    let (decision, xid) = decided.unwrap_or_default();
    let request = TransactionsRequest {
        local: false,
        xid,
        decision,
    };
    let known = call(&access, request, Client::transactions)
        .await?
        .transactions;
    let lines = if args.json {
        vec![json!({ "transactions": known.iter().map(object).collect::<Vec<_>>() }).to_string()]
    } else {
        table(&known, clock::unix_ms())
    };
    terminal::print(&lines)
}

fn object(one: &TransactionStatus) -> serde_json::Value {
    json!({
        "xid": one.xid,
        "state": one.state,
        "prepared_ms": one.prepared_ms,
        "sends": one.sends,
        "acknowledgements": one.acknowledgements,
    })
}

fn table(known: &[TransactionStatus], now_ms: u64) -> Vec<String> {
    if known.is_empty() {
        return vec!["There are no prepared transactions.".to_owned()];
    }
    let row = |one: &TransactionStatus| {
        let seconds = now_ms.saturating_sub(one.prepared_ms) / 1_000;
        vec![
            one.xid.clone(),
            one.state.clone(),
            format!("{seconds} s"),
            one.sends.to_string(),
            one.acknowledgements.to_string(),
        ]
    };
    let rows: Vec<_> = known.iter().map(row).collect();
    terminal::table(&["XID", "STATE", "SINCE", "SENT", "ACKNOWLEDGED"], &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_a_line() {
        assert_eq!(table(&[], 0), ["There are no prepared transactions."]);
        let one = TransactionStatus {
            xid: "XID:[7,globalId=0a,branchId=]".to_owned(),
            prepared_ms: 1_000,
            sends: 2,
            acknowledgements: 1,
            state: "prepared".to_owned(),
        };
        let lines = table(&[one], 61_000);
        let words: Vec<&str> = lines[1].split_whitespace().collect();
        let expected = [
            "XID:[7,globalId=0a,branchId=]",
            "prepared",
            "60",
            "s",
            "2",
            "1",
        ];
        assert_eq!(words, expected);
    }
}
