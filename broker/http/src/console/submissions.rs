//! Makes a form safe to submit twice. Each carries a random number, and a repeated submission gets the first reply.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use futures::future::BoxFuture;
use sha2::{Digest, Sha256};

use super::Context;
use super::link::{Link, Params};
use super::outcome::Outcome;
use super::page::{Page, Reply};
use crate::error::HttpError;

/// The hidden field with the random number.
const FIELD: &str = "once";

const REMEMBERED_MAX: usize = 2_000;

/// A larger reply is not kept.
const REPLY_BYTES_MAX: usize = 16 << 10;

type Key = [u8; 32];
type Slot = Arc<tokio::sync::Mutex<Option<Kept>>>;

/// The reply to a submission that has changed something.
#[derive(Debug, Clone)]
enum Kept {
    Progress(Page),
    Done(Outcome, Link),
}

/// The latest submissions on this node, and their order.
#[derive(Debug, Default)]
pub(crate) struct Submissions(Mutex<(BTreeMap<Key, Slot>, VecDeque<Key>)>);

/// The HTML of the hidden field.
pub(super) fn field() -> String {
    field_with(rand::random())
}

/// Like [`field`], with the number of a submitted form.
pub(super) fn same_field(form: &Params) -> String {
    field_with(form.get(FIELD).parse().unwrap_or_else(|_| rand::random()))
}

fn field_with(number: u128) -> String {
    format!(r#"<input type="hidden" name="{FIELD}" value="{number}">"#)
}

/// Identifies a submission by its user, page and values. `None` for a request that no form of the console has made.
pub(super) fn key(cx: &Context, form: &Params) -> Option<Key> {
    let (user, page) = (&cx.admin.caller().principal.name, cx.here.to_string());
    let mut hash = Sha256::new();
    for text in [&**user, &page].into_iter().chain(form.texts()) {
        hash.update(text.len().to_be_bytes());
        hash.update(text);
    }
    (!form.get(FIELD).is_empty()).then(|| hash.finalize().into())
}

impl Submissions {
    /// Runs `work`, unless the same submission has succeeded. It continues if the browser drops the request.
    pub(super) async fn once(
        &self,
        cx: &Context,
        form: &Params,
        work: BoxFuture<'static, Result<Reply, HttpError>>,
    ) -> Result<Reply, HttpError> {
        let Some(key) = key(cx, form) else {
            return work.await;
        };
        let mut kept = self.slot(key).lock_owned().await;
        match kept.clone() {
            Some(Kept::Progress(page)) => return Ok(Reply::Page(page)),
            Some(Kept::Done(outcome, next)) => return Ok(Reply::Done(outcome, next)),
            None => {}
        }
        let work = Box::pin(async move {
            let reply = work.await;
            *kept = reply.as_ref().ok().and_then(Kept::of);
            reply
        });
        cx.admin.detach(work).await?
    }

    fn slot(&self, key: Key) -> Slot {
        let (slots, order) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !slots.contains_key(&key) {
            order.push_back(key);
        }
        if order.len() > REMEMBERED_MAX {
            order.pop_front().map(|oldest| slots.remove(&oldest));
        }
        Arc::clone(slots.entry(key).or_default())
    }
}

impl Kept {
    fn of(reply: &Reply) -> Option<Self> {
        let (kept, bytes) = match reply {
            Reply::Page(page) if page.status.is_success() => {
                (Self::Progress(page.clone()), page.content.len())
            }
            Reply::Done(outcome, next) => {
                let bytes =
                    outcome.lines.iter().map(String::len).sum::<usize>() + next.to_string().len();
                (Self::Done(outcome.clone(), next.clone()), bytes)
            }
            Reply::Page(_) | Reply::Other(_) => return None,
        };
        (bytes <= REPLY_BYTES_MAX).then_some(kept)
    }
}
