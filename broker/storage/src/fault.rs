//! A backend's error, classified by whether another copy of the store can repair it.

use std::error::Error;
use std::fmt;

use replicamq_quorum::Sequence;

use crate::Event;

/// Displays as the backend's own error.
#[derive(Debug)]
pub struct Fault {
    error: Box<dyn Error + Send + Sync>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Other,
    Corruption,
    /// Holds the corruption to report if the read is not tried again.
    Unreadable(Box<Fault>),
}

/// A backend was used against its contract, or has broken it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Defect {
    #[error("entry {0} is not a batch of store changes; this is a defect: report it")]
    InvalidBatch(Sequence),
    #[error("entry {0} cannot be applied: it was never appended; this is a defect: report it")]
    NotAppended(Sequence),
    #[cfg(feature = "sql")]
    #[error("the SQL store has too many requests; this is a defect: report it")]
    Overrun,
    #[cfg(feature = "sql")]
    #[error("the SQL store has stopped")]
    Stopped,
}

impl From<Defect> for Event {
    fn from(defect: Defect) -> Self {
        Self::Failed(Fault::new(defect))
    }
}

impl Fault {
    /// A failure after which nothing can be trusted, such as a failed write.
    pub(crate) fn new(error: impl Error + Send + Sync + 'static) -> Self {
        Self {
            error: Box::new(error),
            kind: Kind::Other,
        }
    }

    /// Stored data is corrupt.
    #[cfg_attr(
        not(feature = "rocksdb"),
        expect(dead_code, reason = "only the replicated store reports it")
    )]
    pub(crate) fn corruption(error: impl Error + Send + Sync + 'static) -> Self {
        Self {
            kind: Kind::Corruption,
            ..Self::new(error)
        }
    }

    /// A read failed, and may succeed after a restart.
    #[cfg_attr(
        not(feature = "rocksdb"),
        expect(dead_code, reason = "only the replicated store reports it")
    )]
    pub(crate) fn unreadable(
        error: impl Error + Send + Sync + 'static,
        as_corruption: Self,
    ) -> Self {
        Self {
            kind: Kind::Unreadable(Box::new(as_corruption)),
            ..Self::new(error)
        }
    }

    pub(crate) fn inner(&self) -> &(dyn Error + 'static) {
        &*self.error
    }

    pub fn is_corruption(&self) -> bool {
        matches!(self.kind, Kind::Corruption)
    }

    /// Whether only the replicated store's tables are affected.
    pub fn spares_log(&self) -> bool {
        #[cfg(feature = "rocksdb")]
        if let Some(error) = self.error.downcast_ref::<replicamq_store::FatalError>() {
            return error.is_in_tables();
        }
        false
    }

    pub fn is_unreadable(&self) -> bool {
        matches!(self.kind, Kind::Unreadable(_))
    }

    /// Treats a failed read as corruption. Other faults are returned unchanged.
    #[must_use]
    pub fn into_corruption(self) -> Self {
        match self.kind {
            Kind::Unreadable(corruption) => *corruption,
            Kind::Other | Kind::Corruption => self,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error.fmt(f)
    }
}

impl Error for Fault {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.error.source()
    }
}
