//! `replicamq queue dead-letters`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use clap::Args;
use replicamq_proto::admin::v1::{DeadLetterGroup, DeadLettersRequest};

use super::{Client, Common, counted, fields, time};
use crate::status::call;

/// Group the messages of a dead-letter queue by origin and cause.
///
/// Causes that differ only in numbers and ids form one group, with * in their place. Pass a group's selector to
/// `queue browse`, `queue retry` or `queue purge`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue dead-letters
  replicamq queue retry --selector \"$(replicamq queue dead-letters --json | jq -r '.[0].selector')\"")]
pub(crate) struct DeadLettersArgs {
    /// The dead-letter queue
    #[arg(default_value = "ActiveMQ.DLQ")]
    queue: String,

    #[command(flatten)]
    common: Common,
}

pub(crate) async fn dead_letters(args: DeadLettersArgs) -> anyhow::Result<()> {
    let access = args.common.node.access()?;
    let mut by_selector: BTreeMap<String, DeadLetterGroup> = BTreeMap::new();
    let (mut from, mut is_done) = (0, false);
    while !is_done {
        let queue = args.queue.clone();
        let page = call(
            &access,
            DeadLettersRequest { queue, from },
            Client::dead_letters,
        )
        .await?;
        (from, is_done) = (page.next, page.is_done);
        for more in page.groups {
            let known = by_selector.entry(more.selector.clone());
            let add = |group: &mut DeadLetterGroup| {
                group.count += more.count;
                group.oldest_ms = group.oldest_ms.min(more.oldest_ms);
                group.newest_ms = group.newest_ms.max(more.newest_ms);
            };
            known.and_modify(add).or_insert(more);
        }
    }
    let mut groups: Vec<_> = by_selector.into_values().collect();
    groups.sort_by_key(|group| Reverse(group.count));
    args.common.print(&groups, |groups| {
        if groups.is_empty() {
            return vec!["There are no dead letters.".to_owned()];
        }
        groups
            .iter()
            .map(lines)
            .collect::<Vec<_>>()
            .join(&String::new())
    })
}

fn lines(group: &DeadLetterGroup) -> Vec<String> {
    let origin = match group.origin.as_str() {
        "" => "an unrecorded destination",
        origin => origin,
    };
    let details = fields(&[
        ("  Cause", group.cause.clone()),
        ("  Oldest", time(group.oldest_ms)),
        ("  Newest", time(group.newest_ms)),
        ("  Selector", group.selector.clone()),
    ]);
    let heading = format!("{} from {origin}", counted(group.count, "message"));
    [vec![heading], details].concat()
}
