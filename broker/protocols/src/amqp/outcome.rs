//! Delivery states (OASIS AMQP 1.0, sections 3.4 and 4.5), and their meaning for the core.

use replicamq_core::{Disposition, RetryTime, TransactionId};

use super::descriptor;
use super::fields::{Fields, Map, required};
use super::message::DELIVERY_TIME;
use super::types::{DecodeError, Value, Writer};

pub(super) const REJECTED: &str = "amqp:rejected:list";
pub(super) const OUTCOMES: [&str; 4] = [
    "amqp:accepted:list",
    REJECTED,
    "amqp:released:list",
    "amqp:modified:list",
];

/// A terminal delivery state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Accepted,
    Rejected,
    Released,
    Modified { failed: bool, undeliverable: bool },
}

impl Outcome {
    /// The default outcome of a source that names none.
    pub(super) const FAILED: Self = Self::Modified {
        failed: true,
        undeliverable: false,
    };

    pub(super) fn disposition(self) -> Disposition {
        match self {
            Self::Accepted => Disposition::Accepted,
            Self::Rejected
            | Self::Modified {
                undeliverable: true,
                ..
            } => Disposition::Poisoned,
            Self::Modified { failed: true, .. } => Disposition::Rejected,
            Self::Released | Self::Modified { .. } => Disposition::Released,
        }
    }

    pub(super) fn put(self, writer: &mut Writer<'_>) {
        match self {
            Self::Accepted => writer.composite(descriptor::ACCEPTED, |_| {}),
            Self::Rejected => writer.composite(descriptor::REJECTED, |_| {}),
            Self::Released => writer.composite(descriptor::RELEASED, |_| {}),
            Self::Modified {
                failed,
                undeliverable,
            } => writer.composite(descriptor::MODIFIED, |fields| {
                fields.bool(failed).bool(undeliverable);
            }),
        };
    }
}

/// The state that a client gives a delivery.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct State<'a> {
    pub(super) transaction: Option<TransactionId>,
    pub(super) outcome: Option<Outcome>,
    /// The description or else the condition of a rejection's error.
    pub(super) cause: Option<&'a str>,
    /// The time that a `modified` outcome chooses for the next delivery.
    retry: Option<RetryTime>,
}

impl<'a> State<'a> {
    pub(super) fn decode(mut state: Option<(u64, Fields<'a>)>) -> Result<Self, DecodeError> {
        let mut decoded = Self::default();
        if let Some((descriptor::TRANSACTIONAL_STATE, mut fields)) = state {
            let id = required(fields.binary()?, "a txn-id in a transactional state")?;
            decoded.transaction = Some(transaction_id(id));
            state = fields.composite()?;
        }
        decoded.outcome = match state {
            None | Some((descriptor::RECEIVED, _)) => None,
            Some((descriptor::ACCEPTED, _)) => Some(Outcome::Accepted),
            Some((descriptor::RELEASED, _)) => Some(Outcome::Released),
            Some((descriptor::REJECTED, mut fields)) => {
                if let Some((_, mut error)) = fields.composite()? {
                    let condition = error.text()?;
                    decoded.cause = error.text()?.or(condition);
                }
                Some(Outcome::Rejected)
            }
            Some((descriptor::MODIFIED, mut fields)) => {
                let (failed, undeliverable) = (fields.flag()?, fields.flag()?);
                decoded.retry = retry_time(fields.map()?)?;
                Some(Outcome::Modified {
                    failed,
                    undeliverable,
                })
            }
            Some(_) => return Err(DecodeError::Expected("a delivery state")),
        };
        Ok(decoded)
    }

    /// The meaning of `outcome`, which is this state's or else the link's default.
    pub(super) fn disposition(&self, outcome: Outcome) -> Disposition {
        match (outcome.disposition(), self.retry) {
            (Disposition::Rejected, Some(time)) => Disposition::RejectedUntil(time),
            (Disposition::Released, Some(time)) => Disposition::ReleasedUntil(time),
            (disposition, _) => disposition,
        }
    }
}

/// Reads the annotation as RabbitMQ 4.3 defines it: a Unix time in milliseconds.
fn retry_time(annotations: Map<'_>) -> Result<Option<RetryTime>, DecodeError> {
    const EXPECTED: &str =
        "a timestamp or an integer of milliseconds since 1970 in x-opt-delivery-time";
    let time_ms = match annotations.get(DELIVERY_TIME) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::Timestamp(time_ms)) => i128::from(time_ms),
        Some(other) => required(other.integer(), EXPECTED)?,
    };
    Ok(Some(RetryTime::at(time_ms.try_into().unwrap_or(0))))
}

/// An id that the broker cannot have issued becomes 0, which no transaction has.
pub(super) fn transaction_id(bytes: &[u8]) -> TransactionId {
    TransactionId(bytes.try_into().map_or(0, u64::from_be_bytes))
}
