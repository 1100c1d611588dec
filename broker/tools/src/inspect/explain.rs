//! `replicamq explain`, and the effective policy that `queue show` and `topic show` print.

use anyhow::ensure;
use clap::Args;
use replicamq_proto::admin::v1::{EffectiveLimit, EffectiveSetting, ExplainRequest, Explanation};

use super::{Client, Common, fields, or_dash};
use crate::status::call;
use crate::terminal::{bytes, table};

/// Show whether a user may use a destination, and by which rules.
///
/// The master runs the checks that a client's request would pass through, and changes nothing. This needs the admin role.
/// The exit status is 0 only if the action is allowed.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq explain alice write /queue/orders
  replicamq explain bob durable '/topic/prices.>' --group traders --group staff")]
pub struct ExplainArgs {
    /// The user to ask about
    #[arg(value_name = "USER")]
    subject: String,

    /// The action; durable is a durable subscription
    #[arg(value_parser = ["read", "durable", "write", "create", "delete"])]
    action: String,

    /// An address such as /queue/orders, /topic/prices or /temp-queue/reply
    destination: String,

    /// Assume this group instead of looking the user up, as for users of tokens; may be repeated, and '' means no group
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,

    #[command(flatten)]
    common: Common,
}

pub async fn explain(args: ExplainArgs) -> anyhow::Result<()> {
    let request = ExplainRequest {
        user: args.subject,
        action: args.action,
        destination: args.destination,
        groups: args.groups,
    };
    let answer = call(&args.common.node.access()?, request, Client::explain).await?;
    args.common.print(&answer, lines)?;
    ensure!(answer.is_allowed, "the action is denied");
    Ok(())
}

fn lines(answer: &Explanation) -> Vec<String> {
    let verdict = if answer.is_allowed {
        "Allowed"
    } else {
        "Denied"
    };
    let mut lines = fields(&[
        (verdict, answer.reason.clone()),
        ("User", answer.user.clone()),
        ("Groups", or_dash(&answer.groups.join(", "))),
    ]);
    let mut rows = Vec::new();
    for right in &answer.rights {
        let row = |rule: &str, groups: &str, grants: bool| {
            let grants = if grants { "yes" } else { "no" };
            Vec::from(
                [
                    right.right.as_str(),
                    &right.destination,
                    rule,
                    groups,
                    grants,
                ]
                .map(str::to_owned),
            )
        };
        if right.rules.is_empty() {
            rows.push(row("no rule", "-", false));
        }
        for rule in &right.rules {
            let scope = format!("{} {}", rule.kind, rule.pattern);
            rows.push(row(&scope, &rule.groups.join(", "), rule.grants));
        }
    }
    if !rows.is_empty() {
        lines.push(String::new());
        lines.extend(table(
            &["RIGHT", "DESTINATION", "RULE", "GROUPS", "GRANTS"],
            &rows,
        ));
    }
    lines
}

/// The limits, and the other settings that do not have their default, followed by an empty line.
pub(super) fn policy_lines(limits: &[EffectiveLimit], policy: &[EffectiveSetting]) -> Vec<String> {
    let limit = |one: &EffectiveLimit| {
        let [max, used] = [one.max, one.used].map(|count| {
            if one.unit == "bytes" {
                bytes(count)
            } else {
                count.to_string()
            }
        });
        vec![one.key.clone(), max, used, one.origin.clone()]
    };
    let set = policy
        .iter()
        .filter(|one| one.source != "default" && limits.iter().all(|limit| limit.key != one.key));
    let set = set.map(|one| {
        vec![
            one.key.clone(),
            one.value.clone(),
            String::new(),
            one.origin.clone(),
        ]
    });
    let rows: Vec<_> = limits.iter().map(limit).chain(set).collect();
    if rows.is_empty() {
        return Vec::new();
    }
    let shared = limits.iter().filter(|one| !one.largest.is_empty());
    let largest = shared.map(|one| {
        format!(
            "{} of {}. {}",
            one.key,
            one.scope,
            one.describe_largest(bytes)
        )
    });
    [
        table(&["SETTING", "VALUE", "USED", "FROM"], &rows),
        largest.collect(),
        vec![String::new()],
    ]
    .concat()
}
