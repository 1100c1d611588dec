//! What is done to a queue, step by step, and told at the end.

use std::time::Duration;

use clap::{ArgGroup, Args};
use replicamq_core::trim_address;
use replicamq_proto::admin::v1::{OperateRequest, OperateResponse, QueueAction};
use replicamq_proto::steps::Steps;

use crate::confirm::Confirm;
use crate::inspect::filled;
use crate::inspect::history::undo::Undo;
use crate::status::{AskError, Client, RetryingClient, call};
use crate::terminal;
use replicamq_transport::clock;

/// How often a long one tells how far it is.
const TELL_EVERY: Duration = Duration::from_secs(2);

pub(crate) const UNCERTAIN_COUNT: &str =
    "A step was repeated without an answer, so the count may be too low.";

/// To which messages.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("message").args(["id", "position"]).multiple(true))]
pub(super) struct Chosen {
    /// Only messages that match this JMS selector
    #[arg(long, value_name = "CONDITION", value_parser = filled)]
    selector: Option<String>,

    /// Only the message with this id
    #[arg(long, value_name = "MESSAGE-ID", conflicts_with = "selector", value_parser = filled)]
    id: Option<String>,

    /// Only the message at this position, which `queue browse` shows
    #[arg(long, value_name = "N", conflicts_with = "max", value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    position: Option<u64>,

    /// Only the first COUNT messages
    #[arg(long, value_name = "COUNT")]
    max: Option<u64>,

    /// Count the matching messages without changing anything
    #[arg(long)]
    dry_run: bool,
}

impl Chosen {
    fn selector(&self) -> String {
        match (&self.selector, &self.id) {
            (Some(selector), _) => selector.clone(),
            (None, Some(id)) => id_selector(id),
            (None, None) => String::new(),
        }
    }
}

pub(crate) fn id_selector(id: &str) -> String {
    format!("JMSMessageID = '{}'", id.replace('\'', "''"))
}

/// One command.
#[derive(Debug, Clone)]
pub(super) struct Work {
    request: OperateRequest,
    /// As in "Would delete 3 messages" and "Deleted 3 messages".
    words: [&'static str; 2],
    /// As in "from /queue/a to /queue/b".
    place: String,
    confirm: Option<Confirm>,
}

impl Work {
    fn new(action: QueueAction, words: [&'static str; 2], queue: String) -> Self {
        Self {
            words,
            confirm: None,
            place: format!("from {queue}"),
            request: OperateRequest {
                queue,
                action: action.into(),
                messages_max: u64::MAX,
                ..OperateRequest::default()
            },
        }
    }

    fn chosen(mut self, chosen: &Chosen) -> Self {
        self.request.selector = chosen.selector();
        self.request.messages_max = chosen.max.unwrap_or(u64::MAX);
        self.request.dry_run = chosen.dry_run;
        if let Some(position) = chosen.position {
            self.request = self.request.at(position);
        }
        self
    }

    fn to(mut self, to: &str) -> Self {
        let to = trim_address(to).into_owned();
        self.place = format!("from {} to {to}", self.request.queue);
        self.request.to = to;
        self
    }

    pub(super) fn purge(queue: String, chosen: &Chosen) -> Self {
        let words = ["delete", "Deleted"];
        Self::new(QueueAction::DeleteMessages, words, queue).chosen(chosen)
    }

    pub(super) fn moving(queue: String, to: &str, chosen: &Chosen) -> Self {
        let words = ["move", "Moved"];
        Self::new(QueueAction::Move, words, queue)
            .chosen(chosen)
            .to(to)
    }

    pub(super) fn copying(queue: String, to: &str, chosen: &Chosen) -> Self {
        let words = ["copy", "Copied"];
        Self::new(QueueAction::Copy, words, queue)
            .chosen(chosen)
            .to(to)
    }

    pub(super) fn retry(queue: String, chosen: &Chosen) -> Self {
        let words = ["send back", "Sent back"];
        Self::new(QueueAction::Retry, words, queue).chosen(chosen)
    }

    pub(super) fn retry_now(queue: String, chosen: &Chosen) -> Self {
        let mut work = Self::new(QueueAction::RetryNow, ["retry", "Retried"], queue).one(chosen);
        work.place = format!("in {}", work.request.queue);
        work
    }

    pub(super) fn dead_letter(queue: String, chosen: &Chosen, close: Option<u64>) -> Self {
        let words = ["dead-letter", "Dead-lettered"];
        let mut work = Self::new(QueueAction::DeadLetter, words, queue).one(chosen);
        work.request.close_connection = close;
        work
    }

    /// For an action on the one message that an id or a position names.
    fn one(mut self, chosen: &Chosen) -> Self {
        self = self.chosen(chosen);
        self.request.selector.clear();
        self.request.message_id = chosen.id.clone().unwrap_or_default();
        self.request.messages_max = 1;
        self
    }

    pub(super) fn pause(queue: String) -> Self {
        Self::new(QueueAction::Pause, ["pause", "Paused"], queue)
    }

    pub(super) fn resume(queue: String) -> Self {
        Self::new(QueueAction::Resume, ["resume", "Resumed"], queue)
    }

    pub(super) fn delete(queue: String, dry_run: bool) -> Self {
        let mut work = Self::new(QueueAction::Delete, ["delete", "Deleted"], queue);
        work.request.dry_run = dry_run;
        work
    }

    /// Makes it a deletion, which asks first unless it is a dry run.
    pub(super) fn after(mut self, confirm: Confirm) -> Self {
        self.confirm = Some(confirm);
        self
    }

    /// What a deletion removes.
    fn scope(&self) -> String {
        let request = &self.request;
        if request.action() == QueueAction::Delete {
            format!("queue {} and its messages", request.queue)
        } else if request.selector.is_empty() && request.messages_max == u64::MAX {
            format!("all messages {}", self.place)
        } else {
            format!("the selected messages {}", self.place)
        }
    }

    /// Step by step to its end.
    pub(super) async fn run(mut self, client: &RetryingClient) -> anyhow::Result<()> {
        let Some(confirm) = self.confirm else {
            let tally = self.all_steps(client).await?;
            return terminal::print(&self.lines(&tally));
        };
        let is_selection =
            !self.request.selector.is_empty() || self.request.messages_max != u64::MAX;
        let is_whole_queue = self.request.action() == QueueAction::Delete;
        if confirm.asks() && !is_whole_queue && self.request.end == 0 {
            // The answer covers only the messages that the question counts.
            let range = client
                .call(&self.request.range_query(), Client::operate)
                .await?;
            self.request.continue_after(&range);
        }
        let mut counted = None;
        if self.request.dry_run || (is_selection && confirm.asks()) {
            let mut trial = self.clone();
            trial.request.dry_run = true;
            counted = Some(trial.all_steps(client).await?);
        }
        let selected = counted.as_ref().map(|it| it.done);
        let undo = Undo::plan(client, (None, &self.request.queue), selected).await?;
        if let Some(tally) = counted.filter(|_| self.request.dry_run) {
            let mut lines = self.lines(&tally);
            lines.extend(undo.prediction());
            return terminal::print(&lines);
        }
        undo.confirm(confirm, (&self.scope(), is_selection), client.access())?;
        if is_whole_queue {
            undo.confirm_growth(confirm, &self.scope(), client).await?;
        }
        self.request.operation = undo.operation;
        let mut tally = self.all_steps(client).await.inspect_err(|error| {
            let is_refusal = matches!(error.downcast_ref(), Some(AskError::Refused { .. }));
            if let Some(advice) = undo
                .after_failure()
                .filter(|_| !is_refusal || error.chain().count() > 1)
            {
                terminal::remark(&advice);
            }
        })?;
        let recorded = undo.recorded(client).await;
        if let Some(found) = recorded.as_ref().filter(|it| it.messages > 0) {
            (tally.done, tally.is_uncertain) = (tally.done.max(found.messages), false);
        }
        let mut lines = self.lines(&tally);
        lines.extend(undo.report(tally.done, recorded.as_ref()));
        terminal::print(&lines)?;
        undo.check(tally.done, recorded.as_ref())
    }

    async fn all_steps(&self, client: &RetryingClient) -> anyhow::Result<Tally> {
        // A step without an answer may have been done. Repeating it would copy twice, or exceed the limit.
        let is_repeatable =
            self.request.action() != QueueAction::Copy && self.request.messages_max == u64::MAX;
        let step = |request| async move {
            if is_repeatable {
                client.call(&request, Client::operate).await
            } else {
                call(client.access(), request, Client::operate).await
            }
        };
        let mut told = clock::now();
        let show_progress = |total: &OperateResponse| {
            if terminal::watched() && told.elapsed() >= TELL_EVERY {
                told = clock::now();
                terminal::remark(&format!("{} so far", self.count(total.done)));
            }
            true
        };
        let (mut steps, unanswered) = (Steps::new(self.request.clone()), client.unanswered());
        let outcome = steps.run(step, show_progress).await;
        let tally = Tally {
            done: steps.total.done,
            in_flight: steps.total.in_flight,
            homeless: steps.total.homeless,
            is_uncertain: !self.request.dry_run && client.unanswered() > unanswered,
        };
        match outcome {
            Ok(()) => Ok(tally),
            Err(error) if tally.done > 0 || tally.is_uncertain => {
                let text = format!("{} before the error", self.count(tally.done));
                Err(anyhow::Error::new(error).context(text))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn count(&self, messages: u64) -> String {
        let plural = if messages == 1 { "" } else { "s" };
        let place = &self.place;
        match (self.request.dry_run, self.words) {
            (true, [would, _]) => format!("Would {would} {messages} message{plural} {place}"),
            (false, [_, done]) => format!("{done} {messages} message{plural} {place}"),
        }
    }

    fn lines(&self, tally: &Tally) -> Vec<String> {
        let queue = &self.request.queue;
        let is_whole = matches!(
            self.request.action(),
            QueueAction::Pause | QueueAction::Resume
        );
        if is_whole {
            return vec![format!("{} {queue}.", self.words[1])];
        }
        let summary = if self.request.action() == QueueAction::Delete {
            let verb = if self.request.dry_run {
                "Would delete"
            } else {
                "Deleted"
            };
            let plural = if tally.done == 1 { "" } else { "s" };
            format!("{verb} queue {queue} with {} message{plural}.", tally.done)
        } else {
            format!("{}.", self.count(tally.done))
        };
        let mut lines = vec![summary];
        let is_for_one = matches!(
            self.request.action(),
            QueueAction::RetryNow | QueueAction::DeadLetter
        );
        if is_for_one && tally.done == 0 {
            lines.push("The queue has no such message: it may have been consumed.".to_owned());
        }
        if tally.in_flight > 0 {
            let left = tally.in_flight;
            lines.push(format!("Skipped {left}: in flight to consumers."));
        }
        if tally.homeless > 0 {
            let left = tally.homeless;
            lines.push(format!(
                "Skipped {left}: original-destination is missing or belongs to another team, or no queue or subscription would get the message."
            ));
        }
        if tally.is_uncertain {
            lines.push(UNCERTAIN_COUNT.to_owned());
        }
        if self.request.dry_run {
            lines.push("Nothing was changed: --dry-run.".to_owned());
        }
        lines
    }
}

/// What came of all steps.
#[derive(Debug, Default)]
struct Tally {
    done: u64,
    in_flight: u64,
    homeless: u64,
    /// A step may have been done without being counted.
    is_uncertain: bool,
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::status::Access;

    fn all() -> Chosen {
        Chosen {
            selector: None,
            id: None,
            position: None,
            max: None,
            dry_run: false,
        }
    }

    #[test]
    fn what_was_done_is_told_with_what_was_left() {
        let tally = Tally {
            done: 1,
            in_flight: 2,
            ..Tally::default()
        };
        let moving = |chosen: &Chosen| Work::moving("a".to_owned(), "b", chosen);
        assert_eq!(
            moving(&all()).lines(&tally),
            [
                "Moved 1 message from a to b.",
                "Skipped 2: in flight to consumers."
            ]
        );
        let dry = Chosen {
            dry_run: true,
            ..all()
        };
        let lines = moving(&dry).lines(&Tally::default());
        assert_eq!(lines[0], "Would move 0 messages from a to b.");
        assert_eq!(Work::pause("a".to_owned()).lines(&tally), ["Paused a."]);
    }

    /// Whether `work` sends its step again to a node that closes each connection without an answer.
    async fn is_repeated(work: Work) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = RetryingClient::new(Access {
            address: listener.local_addr().unwrap().to_string().parse().unwrap(),
            token: None,
            tls: None,
            authorization: None,
        });
        let two_requests = async {
            for _ in 0..2 {
                let (mut stream, mut read) = (listener.accept().await.unwrap().0, Vec::new());
                while !read.windows(6).any(|it| it == b"orders") {
                    assert!(stream.read_buf(&mut read).await.unwrap() > 0);
                }
            }
        };
        tokio::select! {
            outcome = work.all_steps(&client) => {
                let error = outcome.unwrap_err();
                assert!(matches!(error.downcast_ref(), Some(AskError::Failed { .. })), "{error}");
                false
            }
            () = two_requests => true,
        }
    }

    #[tokio::test]
    async fn an_unanswered_step_is_repeated_unless_it_copies_or_has_a_limit() {
        let (from, to) = (|| "orders".to_owned(), || "other");
        let limited = Chosen {
            max: Some(5),
            ..all()
        };
        assert!(is_repeated(Work::moving(from(), to(), &all())).await);
        assert!(!is_repeated(Work::moving(from(), to(), &limited)).await);
        assert!(!is_repeated(Work::copying(from(), to(), &all())).await);
    }

    #[test]
    fn an_id_becomes_a_selector() {
        let chosen = Chosen {
            id: Some("it's".to_owned()),
            ..all()
        };
        assert_eq!(chosen.selector(), "JMSMessageID = 'it''s'");
    }
}
