//! The task on the broker's thread that serves one in-process connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use replicamq_core::{
    BodyStep, CHUNK_BYTES, Command, DeliveryId, Effect, MessageView, Receipt, Refusal, Seen, Send,
    SubscriptionId,
};
use replicamq_transport::clock;
use tokio::sync::OwnedSemaphorePermit;

use super::mailbox::{Confirm, Mailbox, NOTHING_TAKEN, Request, Route};
use crate::Error;
use crate::base::inbox::Retired;
use crate::local::{Effects, LocalConnection};

/// Sends are submitted in groups of about this size, and effects are handled between two groups.
const GROUP_BYTES: usize = 64 << 10;

/// An estimate of the memory that a send takes besides its body and properties.
const SEND_OVERHEAD_BYTES: usize = 512;

/// The application's handles number their receipts from 1.
const CLOSE_RECEIPT: Receipt = Receipt(0);

pub(super) struct Driver {
    local: LocalConnection,
    mailbox: Arc<Mailbox>,
    /// The commands for the next submission.
    commands: Vec<Command>,
    /// Sends and ends of transactions that have not been submitted, in call order. Other requests overtake them, so that a consumer
    /// can make the space for which a producer on the same connection waits.
    outgoing: BTreeMap<Receipt, Request>,
    /// The broker has asked for no further sends.
    is_held: bool,
    /// When to offer the next send again, while a quota delays it.
    retry_ms: Option<u64>,
    /// Cancelled sends, for the next submission.
    withdrawn: BTreeSet<Receipt>,
    waiters: BTreeMap<Receipt, Confirm>,
    routes: BTreeMap<SubscriptionId, Route>,
    deadlines: BTreeSet<(u64, Receipt)>,
    /// Callers of `close`, once the connection is closing.
    closing: Option<Vec<Confirm>>,
    is_done: bool,
    /// Counts toward `connections_max`.
    slot: Option<OwnedSemaphorePermit>,
}

impl Driver {
    pub(super) fn new(
        local: LocalConnection,
        mailbox: Arc<Mailbox>,
        slot: OwnedSemaphorePermit,
    ) -> Self {
        Self {
            local,
            mailbox,
            commands: Vec::new(),
            outgoing: BTreeMap::new(),
            is_held: false,
            retry_ms: None,
            withdrawn: BTreeSet::new(),
            waiters: BTreeMap::new(),
            routes: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            closing: None,
            is_done: false,
            slot: Some(slot),
        }
    }

    pub(super) async fn run(mut self, mut effects: Effects) {
        if self.serve(&mut effects).await.is_ok() {
            self.local.close().await;
            self.mailbox.close();
            self.slot = None;
            for confirm in self.closing.take().into_iter().flatten() {
                drop(confirm.send(Ok(())));
            }
        }
    }

    async fn serve(&mut self, effects: &mut Effects) -> Result<(), Retired> {
        while !self.is_done {
            let deadline_ms = self.deadlines.first().map(|(at_ms, _)| *at_ms);
            let has_sends = !self.is_held && !self.outgoing.is_empty();
            // No arm loses anything when it is cancelled.
            tokio::select! {
                biased;
                () = clock::until(deadline_ms) => self.time_out(),
                group = effects.recv() => {
                    let group = group.ok_or(Retired)?;
                    while !self.local.holds_lease() {
                        self.local.lease_renewed().await?;
                    }
                    for effect in group {
                        self.on_effect(effect);
                    }
                }
                requests = self.mailbox.take() => {
                    for request in requests {
                        self.on_request(request).await?;
                    }
                }
                () = tokio::task::yield_now(), if has_sends && self.retry_ms.is_none() => {}
                () = clock::until(self.retry_ms), if has_sends => {}
            }
            self.submit().await?;
        }
        Ok(())
    }

    async fn on_request(&mut self, request: Request) -> Result<(), Retired> {
        match request {
            Request::Close(confirm) => self.begin_close(confirm),
            _ if self.closing.is_some() => {}
            Request::Command(command, waiter) => self.push(*command, waiter),
            Request::Send(_, receipt, _) | Request::EndTransaction(_, receipt, _) => {
                self.outgoing.insert(receipt, request);
            }
            Request::WithdrawBlocked(receipt)
                if !self.is_held && self.outgoing.contains_key(&receipt) => {}
            Request::Withdraw(receipt) | Request::WithdrawBlocked(receipt) => {
                if self.outgoing.remove(&receipt).is_none() && self.waiters.contains_key(&receipt) {
                    self.withdrawn.insert(receipt);
                }
            }
            Request::StartTimer(at_ms, receipt, confirm) => {
                self.deadlines.insert((at_ms, receipt));
                self.waiters.insert(receipt, confirm);
            }
            Request::StopTimer(at_ms, receipt) => {
                self.deadlines.remove(&(at_ms, receipt));
                self.waiters.remove(&receipt);
            }
            Request::Subscribe(subscribe, route, confirm) => {
                self.routes.insert(subscribe.subscription, route);
                let waiter = subscribe.receipt.map(|receipt| (receipt, confirm));
                self.push(Command::Subscribe(subscribe), waiter);
            }
            Request::Unsubscribe(subscription, waiter) => self.unsubscribe(subscription, waiter),
            Request::ReadBody(body, reply) => drop(reply.send(self.local.read_body(&body).await?)),
        }
        Ok(())
    }

    fn push(&mut self, command: Command, waiter: Option<(Receipt, Confirm)>) {
        match &command {
            Command::Connect { peer, .. } => self.local.meter().identify(peer, None),
            Command::SetPrincipal(principal) => self.local.meter().set_principal(principal.clone()),
            _ => {}
        }
        self.commands.push(command);
        self.waiters.extend(waiter);
    }

    /// Messages that the application has not taken are requeued without counting as delivered.
    fn unsubscribe(&mut self, subscription: SubscriptionId, waiter: Option<(Receipt, Confirm)>) {
        let Some(route) = self.routes.remove(&subscription) else {
            return drop(waiter.map(|(_, confirm)| confirm.send(Ok(()))));
        };
        let seen = match route.taken.load(Ordering::Acquire) {
            NOTHING_TAKEN => Seen::Nothing,
            last => Seen::UpTo(DeliveryId(last)),
        };
        let command = Command::Unsubscribe {
            subscription,
            seen: Some(seen),
            receipt: waiter.as_ref().map(|(receipt, _)| *receipt),
        };
        self.push(command, waiter);
    }

    /// Waits for the broker to store earlier acknowledgements, but not for blocked sends.
    fn begin_close(&mut self, confirm: Option<Confirm>) {
        if self.closing.is_none() {
            self.outgoing.clear();
            while let Some(subscription) = self.routes.keys().next().copied() {
                self.unsubscribe(subscription, None);
            }
            let receipts = self.waiters.keys().copied().collect();
            let receipt = CLOSE_RECEIPT;
            self.commands
                .extend([Command::Withdraw { receipts }, Command::Flush { receipt }]);
        }
        self.closing.get_or_insert_default().extend(confirm);
    }

    fn time_out(&mut self) {
        if let Some((_, receipt)) = self.deadlines.pop_first() {
            self.answer(receipt, Err(Error::Timeout));
        }
    }

    fn on_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Receipt { receipt, .. } => self.answer(receipt, Ok(())),
            Effect::Refused {
                receipt, refusal, ..
            } => self.on_refusal(receipt, &refusal),
            Effect::Deliver(delivery) => {
                let subscription = delivery.subscription;
                let route = self.routes.get(&subscription);
                // The channel is larger than any prefetch, so this fails only if the consumer is gone.
                if route.is_some_and(|route| route.deliveries.try_send(Ok(delivery)).is_err()) {
                    self.unsubscribe(subscription, None);
                }
            }
            Effect::Hold { .. } => self.is_held = true,
            Effect::Resume { .. } => self.is_held = false,
            Effect::Replaced { .. } => self.is_done = true,
            Effect::Waits { .. }
            | Effect::ReadOnly { .. }
            | Effect::Branches { .. }
            | Effect::BrowseEnd { .. }
            | Effect::Chunk { .. }
            | Effect::Bridge { .. }
            | Effect::Durable { .. }
            | Effect::MqttOpened { .. }
            | Effect::Answered { .. }
            | Effect::Note(_)
            | Effect::Load(_) => {}
        }
    }

    fn on_refusal(&mut self, receipt: Option<Receipt>, refusal: &Refusal) {
        let error = error_of(refusal);
        match (receipt, refusal) {
            (Some(receipt), _) => self.answer(receipt, Err(error)),
            (
                None,
                Refusal::DestinationDeleted { subscription, .. }
                | Refusal::Revoked { subscription, .. }
                | Refusal::TooSlow { subscription, .. }
                | Refusal::KeptTooLong { subscription, .. },
            ) => {
                if let Some(route) = self.routes.remove(subscription) {
                    drop(route.deliveries.try_send(Err(error)));
                }
            }
            (None, _) => {
                let connection = self.local.id().0;
                tracing::debug!(
                    connection,
                    "refused an unconfirmed in-process request: {refusal}"
                );
            }
        }
    }

    fn answer(&mut self, receipt: Receipt, outcome: Result<(), Error>) {
        self.is_done |= receipt == CLOSE_RECEIPT;
        if let Some(confirm) = self.waiters.remove(&receipt) {
            drop(confirm.send(outcome));
        }
    }

    /// Submits the pending commands, and the next group of sends unless they are held.
    async fn submit(&mut self) -> Result<(), Retired> {
        if !self.withdrawn.is_empty() {
            let receipts = std::mem::take(&mut self.withdrawn);
            self.commands.push(Command::Withdraw { receipts });
        }
        let mut bytes = 0;
        while !self.is_held
            && bytes < GROUP_BYTES
            && self.admit_next()
            && let Some((_, request)) = self.outgoing.pop_first()
        {
            match request {
                Request::Send(mut send, receipt, confirm) => {
                    self.upload(&mut send).await?;
                    let message = &send.message;
                    bytes += message.body.len() + message.properties.len() + SEND_OVERHEAD_BYTES;
                    self.waiters.insert(receipt, confirm);
                    self.commands.push(Command::Send(send));
                }
                Request::EndTransaction(command, receipt, confirm) => {
                    self.push(*command, Some((receipt, confirm)));
                }
                _ => unreachable!("only these two kinds are queued"),
            }
        }
        self.flush(bytes).await
    }

    /// Charges the next outgoing request to the quotas, and returns whether it may be submitted now.
    fn admit_next(&mut self) -> bool {
        self.retry_ms = match self.outgoing.first_key_value() {
            Some((_, Request::Send(send, ..))) => self.local.meter().admit_message(&send.message),
            _ => None,
        };
        self.retry_ms.is_none()
    }

    async fn flush(&mut self, bytes: usize) -> Result<(), Retired> {
        if self.commands.is_empty() {
            return Ok(());
        }
        self.local
            .submit(std::mem::take(&mut self.commands), bytes)
            .await
    }

    /// Submits all but the last chunk of a large body ahead of its send.
    async fn upload(&mut self, send: &mut Send) -> Result<(), Retired> {
        let message = &mut send.message;
        if message.body.len() <= CHUNK_BYTES {
            return Ok(());
        }
        let encoding = MessageView::new(message).chunk_encoding();
        self.commands.push(Command::Body(BodyStep::Begin(encoding)));
        while message.body.len() > CHUNK_BYTES {
            let chunk = message.body.split_to(CHUNK_BYTES);
            self.commands.push(Command::Body(BodyStep::Append(chunk)));
            self.flush(CHUNK_BYTES).await?;
        }
        message.external_body = Some(Box::default());
        Ok(())
    }
}

/// Rewords the refusals whose remedy differs for this client.
fn error_of(refusal: &Refusal) -> Error {
    Error::Refused(match refusal {
        Refusal::QuotaExceeded { .. } => return Error::QuotaExceeded(refusal.to_string()),
        Refusal::DestinationGone { address } => return Error::DestinationGone(address.clone()),
        Refusal::Denied(_) | Refusal::Revoked { .. } => return Error::Denied(refusal.to_string()),
        Refusal::ClientIdMissing => {
            "a durable subscription needs a client id: connect with connect_as".to_owned()
        }
        Refusal::SubscriptionUnknown => {
            "the consumer was closed or dropped, which requeued its unacknowledged messages"
                .to_owned()
        }
        _ => refusal.to_string(),
    })
}

/// The driver is also dropped when its node stops being master. All waiting calls then fail.
impl Drop for Driver {
    fn drop(&mut self) {
        self.mailbox.close();
    }
}
