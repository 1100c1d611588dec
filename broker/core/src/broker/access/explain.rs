//! Runs the permission checks for a user who need not be connected, and lists the rules behind the result.

use std::sync::Arc;

use super::{authorize_temporary, denied, is_request, url};
use crate::access::Principal;
use crate::api::address::{Address, DestinationKind};
use crate::api::audit::ClientAction;
use crate::api::command::Subscribe;
use crate::api::ids::SubscriptionId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::{may_match_message_advisories, message_source};
use crate::broker::destinations::temporary::Written;
use crate::pattern::Pattern;
use crate::policy::explain::{Explanation, RequiredRight, Usage};
use crate::policy::permission::{Right, Rights, Scope};

impl Broker {
    /// Fails if `text` is not one address. A creation is judged as if the destination did not exist, and a deletion
    /// as if it did.
    pub fn explain(
        &self,
        principal: &Arc<Principal>,
        usage: Usage,
        text: &str,
    ) -> Result<Explanation, Refusal> {
        let rights = self.limits.permissions.rights_of(Some(principal));
        let mut explanation = Explanation::default();
        if let Some(name) = Written::parse(text) {
            return Ok(rights.map_or(explanation, |rights| {
                explain_temporary(&rights, usage, name)
            }));
        }
        let address = match Address::parse_all(text, self.name_limit(text))?[..] {
            [one] if right_for(usage) != Right::Admin => one,
            _ => self.parse_existing(text)?,
        };
        if usage == Usage::SubscribeDurably && address.kind == DestinationKind::Queue {
            return Err(Refusal::WrongKind {
                address: address.to_string(),
                reason: "only topics have durable subscriptions",
            });
        }
        let needs_admin = self.needs_admin(usage, address);
        if let Some(rights) = rights {
            explanation.refusal = self.authorize_usage(&rights, usage, address).err();
            explanation.rights = required_rights(&rights, usage, address, needs_admin);
        }
        if needs_admin && explanation.refusal.is_none() {
            let permitted = if usage == Usage::Delete {
                self.check_deletable(address)
            } else {
                self.check_permitted(address)
            };
            explanation.refusal = permitted.err();
        }
        Ok(explanation)
    }

    /// Whether the action creates or deletes the destination.
    fn needs_admin(&self, usage: Usage, address: Address<'_>) -> bool {
        Rights::all_but_admin()
            .is_some_and(|rights| self.authorize_usage(&rights, usage, address).is_err())
    }

    fn authorize_usage(
        &self,
        rights: &Rights,
        usage: Usage,
        address: Address<'_>,
    ) -> Result<(), Refusal> {
        let text = address.to_string();
        match usage {
            Usage::Write => self.authorize_write(rights, &text, !is_request(&text)),
            Usage::Read | Usage::SubscribeDurably => {
                let subscribe = Subscribe {
                    durable: (usage == Usage::SubscribeDurably).then(String::new),
                    ..Subscribe::plain(SubscriptionId(0), &text)
                };
                self.authorize_read(rights, &subscribe)
            }
            Usage::Create | Usage::Delete if rights.has(Right::Admin, address) => Ok(()),
            Usage::Create => Err(denied(rights, ClientAction::Create, url(address))),
            Usage::Delete => Err(denied(rights, ClientAction::Delete, url(address))),
        }
    }
}

fn right_for(usage: Usage) -> Right {
    match usage {
        Usage::Read | Usage::SubscribeDurably => Right::Read,
        Usage::Write => Right::Write,
        Usage::Create | Usage::Delete => Right::Admin,
    }
}

fn required_rights(
    rights: &Rights,
    usage: Usage,
    address: Address<'_>,
    needs_admin: bool,
) -> Vec<RequiredRight> {
    let right = right_for(usage);
    let mut required = vec![(right, address)];
    if right == Right::Read && !address.is_wild() {
        required.extend(message_source(address).map(|source| (right, source)));
    } else if usage == Usage::SubscribeDurably && may_match_message_advisories(address.name) {
        let kinds = [DestinationKind::Topic, DestinationKind::Queue];
        required.extend(kinds.map(|kind| (right, Address { kind, name: ">" })));
    }
    required.extend(needs_admin.then_some((Right::Admin, address)));
    required.dedup();
    let with_rules = |(right, address): (Right, Address<'_>)| {
        let is_partial = usage == Usage::Read && right == Right::Read && address.is_wild();
        let applies = if is_partial {
            Pattern::admits
        } else {
            Pattern::covers
        };
        rights.explain(right, address.to_string(), |scope| {
            matches!(scope, Scope::Destinations(kind, pattern) if *kind == address.kind && applies(pattern, address.name))
        })
    };
    required.into_iter().map(with_rules).collect()
}

/// Only the creator of a temporary destination can consume from it or delete it.
fn explain_temporary(rights: &Rights, usage: Usage, name: Written<'_>) -> Explanation {
    let create = (Right::Admin, ClientAction::Create);
    let required = match right_for(usage) {
        Right::Read => vec![(Right::Read, ClientAction::Read), create],
        Right::Write => vec![(Right::Write, ClientAction::Write)],
        Right::Admin => vec![create],
    };
    let mut explanation = Explanation::default();
    for (right, action) in required {
        let refusal = authorize_temporary(rights, action, name).err();
        let right = rights.explain(right, name.url(), |scope| *scope == Scope::Temporary);
        if refusal.is_some() || !right.rules.is_empty() {
            explanation.rights.push(right);
        }
        explanation.refusal = explanation.refusal.or(refusal);
    }
    explanation
}
