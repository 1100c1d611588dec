//! State that most of its owners never need.

use std::ops::{Deref, DerefMut};

/// A value with an empty state that all its owners can share.
pub(crate) trait Blank: Sized + 'static {
    fn blank() -> Self;

    /// A static value equal to [`Self::blank`].
    fn shared_blank() -> &'static Self;
}

/// Implements [`Blank`] with a constructor.
macro_rules! blank {
    ($kind:ty, $new:expr) => {
        impl $crate::util::rare::Blank for $kind {
            fn blank() -> Self {
                $new
            }

            fn shared_blank() -> &'static Self {
                static BLANK: std::sync::LazyLock<$kind> = std::sync::LazyLock::new(|| $new);
                &BLANK
            }
        }
    };
}
pub(crate) use blank;

/// Takes the space of a pointer until it is first borrowed mutably.
#[derive(Debug)]
pub(crate) struct Rare<T>(Option<Box<T>>);

impl<T> Default for Rare<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> From<Option<T>> for Rare<T> {
    fn from(value: Option<T>) -> Self {
        Self(value.map(Box::new))
    }
}

impl<T> Rare<T> {
    /// Borrows the value only if it is allocated, for an operation that does nothing to a blank one.
    pub(crate) fn used(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    /// Frees the value if it behaves like a blank one.
    pub(crate) fn free_if(&mut self, is_blank: impl FnOnce(&T) -> bool) {
        self.0.take_if(|value| is_blank(value));
    }
}

impl<T: Blank> Deref for Rare<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::shared_blank())
    }
}

impl<T: Blank> DerefMut for Rare<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_with(allocate)
    }
}

#[cold]
#[expect(
    clippy::unnecessary_box_returns,
    reason = "the allocation stays out of line"
)]
fn allocate<T: Blank>() -> Box<T> {
    Box::new(T::blank())
}
