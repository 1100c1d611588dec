//! Groups dead letters by origin and cause.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use replicamq_core::admin::arrival_ms;
use replicamq_core::{MessageView, dead_letter_keys};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::store::v1::Message;

use super::STORED_PAGE_MAX;
use super::browse::{Scan, canonical};
use super::causes::{CAUSE, Template, quoted};
use crate::admin::{AdminError, AdminHandle};

/// A response ends before the message that would start a further group.
const GROUPS_MAX: usize = 200;

impl AdminHandle {
    pub(in crate::admin) async fn own_dead_letters(
        &self,
        request: &wire::DeadLettersRequest,
    ) -> Result<wire::DeadLettersResponse, AdminError> {
        let mut scan = Scan::new(self, &request.queue, request.from)?;
        let mut letters = Letters::default();
        while let Some(page) = scan.page(STORED_PAGE_MAX).await? {
            if let Some(left) = page.iter().find(|one| !letters.add(&one.message)) {
                scan.stop_at(left);
                break;
            }
        }
        Ok(wire::DeadLettersResponse {
            groups: letters.groups(),
            next: scan.next,
            is_done: scan.is_done,
        })
    }
}

/// Dead letters by the value that selectors see as `JMSDestination`, which is the origin if one is recorded.
#[derive(Default)]
struct Letters {
    origins: BTreeMap<String, Origin>,
    templates: usize,
}

#[derive(Default)]
struct Origin {
    address: String,
    /// `None` stands for messages without a cause.
    templates: BTreeSet<Option<Template>>,
    causes: BTreeMap<Option<String>, wire::DeadLetterGroup>,
}

impl Letters {
    /// Returns false, and counts nothing, if the message would exceed the limit on groups.
    fn add(&mut self, message: &Message) -> bool {
        let (destination, cause) = dead_letter_keys(message, CAUSE);
        let origin = self.origins.entry(destination).or_default();
        if !origin.causes.contains_key(&cause) {
            let template = cause.as_deref().map(Template::of);
            let is_new = !origin.templates.contains(&template);
            if is_new && self.templates >= GROUPS_MAX {
                return false;
            }
            self.templates += usize::from(is_new);
            origin.templates.insert(template);
        }
        if let Some(address) = MessageView::new(message).original_destination()
            && origin.address.is_empty()
        {
            origin.address = canonical(address);
        }
        let one = wire::DeadLetterGroup {
            count: 1,
            oldest_ms: arrival_ms(message),
            newest_ms: arrival_ms(message),
            ..wire::DeadLetterGroup::default()
        };
        merge(origin.causes.entry(cause).or_default(), &one);
        true
    }

    fn groups(&self) -> Vec<wire::DeadLetterGroup> {
        let origins = self.origins.iter();
        let mut groups: Vec<_> = origins.flat_map(|(key, one)| one.groups(key)).collect();
        groups.sort_by_key(|group| Reverse(group.count));
        groups
    }
}

impl Origin {
    /// Templates can overlap. A cause belongs to the most general one that matches, and the selectors of the others
    /// exclude that template.
    fn groups(&self, destination: &str) -> Vec<wire::DeadLetterGroup> {
        let mut templates: Vec<&Template> = self.templates.iter().flatten().collect();
        templates.sort_by_key(|template| template.literal_bytes());
        let mut excluded = BTreeSet::new();
        let mut groups: BTreeMap<Option<usize>, wire::DeadLetterGroup> = BTreeMap::new();
        for (cause, letters) in &self.causes {
            let matches = |index: &usize| {
                cause
                    .as_ref()
                    .is_some_and(|one| templates[*index].matches(one))
            };
            let mut matching = (0..templates.len()).filter(matches);
            let own = matching.next();
            excluded.extend(matching.filter_map(|other| Some((other, own?))));
            let group = groups.entry(own).or_default();
            group.cause = match own {
                Some(index) if group.count > 0 => templates[index].text(),
                _ => shortened(cause.as_deref().unwrap_or_default()),
            };
            merge(group, letters);
        }
        let finish = |(index, group): (Option<usize>, _)| {
            let mut conditions = vec![format!("JMSDestination = {}", quoted(destination))];
            conditions
                .push(index.map_or(format!("{CAUSE} IS NULL"), |own| templates[own].condition()));
            let others = excluded.iter().filter(|(own, _)| Some(*own) == index);
            conditions.extend(
                others.map(|(_, other)| format!("NOT ({})", templates[*other].condition())),
            );
            wire::DeadLetterGroup {
                origin: self.address.clone(),
                selector: conditions.join(" AND "),
                ..group
            }
        };
        groups.into_iter().map(finish).collect()
    }
}

/// A cause may hold a whole stack trace.
fn shortened(cause: &str) -> String {
    const SHOWN_BYTES_MAX: usize = 2_000;
    let (shown, rest) = cause.split_at(cause.floor_char_boundary(SHOWN_BYTES_MAX));
    [shown, if rest.is_empty() { "" } else { "*" }].concat()
}

fn merge(group: &mut wire::DeadLetterGroup, more: &wire::DeadLetterGroup) {
    if group.count == 0 || more.oldest_ms < group.oldest_ms {
        group.oldest_ms = more.oldest_ms;
    }
    group.newest_ms = group.newest_ms.max(more.newest_ms);
    group.count += more.count;
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng};
    use replicamq_core::{Compatibility, Redelivery, Selector, StringNumbers, header};
    use replicamq_proto::store::v1::Header;

    use super::*;

    fn letter(random: &mut StdRng) -> Message {
        let words = [
            "a", "x", "7", "42", " ", "'", "%", "_", "!", "\n", "é", "ID:1", "-",
        ];
        let mut pick = |among: &[&'static str]| among[random.random_range(0..among.len())];
        let origin = pick(&["/queue/a", "a", "/topic/a", "/queue/o'clock", ""]);
        let cause = [pick(&words), pick(&words), pick(&words)].concat();
        let headers = [
            (header::ORIGINAL_DESTINATION, origin),
            (CAUSE, cause.trim_start_matches('a')),
        ];
        let headers = headers
            .into_iter()
            .filter(|(_, value)| !value.is_empty() && *value != "x7x");
        let headers = headers.map(|(name, value)| Header {
            name: name.to_owned(),
            value: value.to_owned(),
        });
        Message {
            destination: "/queue/DLQ".to_owned(),
            headers: headers.collect(),
            ..Message::default()
        }
    }

    #[test]
    fn each_selector_selects_exactly_its_group() {
        for seed in 0..40 {
            let mut random = StdRng::seed_from_u64(seed);
            let messages: Vec<Message> = (0..100).map(|_| letter(&mut random)).collect();
            let mut letters = Letters::default();
            assert!(messages.iter().all(|message| letters.add(message)));
            let dialect =
                [Compatibility::Native, Compatibility::ActiveMq][usize::from(seed % 2 == 1)];
            let mut selections = vec![0; messages.len()];
            for group in letters.groups() {
                let selector = Selector::parse_in(&group.selector, StringNumbers::Keep, dialect);
                let selector = selector.unwrap().unwrap();
                let is_selected =
                    |at: &usize| selector.matches_message(&messages[*at], Redelivery::default());
                let selected = (0..messages.len()).filter(is_selected);
                let count = selected.inspect(|at| selections[*at] += 1).count();
                assert_eq!(count as u64, group.count, "{group:?}");
            }
            assert!(selections.iter().all(|times| *times == 1), "seed {seed}");
        }
    }
}
