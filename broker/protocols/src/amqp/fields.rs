//! Typed access to the fields of a composite type, in their order. A null or omitted field is `None`.

use super::descriptor;
use super::types::{DecodeError, Items, Value};

#[derive(Debug, Clone, Copy)]
pub(super) struct Fields<'a>(pub(super) Items<'a>);

impl<'a> Fields<'a> {
    /// The descriptor code and the fields of a composite value.
    pub(super) fn of(value: Value<'a>) -> Result<Option<(u64, Self)>, DecodeError> {
        match value {
            Value::Null => Ok(None),
            Value::Described(described) => {
                let code = descriptor::code(described.descriptor).unwrap_or(u64::MAX);
                Ok(Some((code, Self(described.fields()?))))
            }
            _ => Err(DecodeError::Expected("a composite type")),
        }
    }

    fn next<T>(
        &mut self,
        expected: &'static str,
        convert: impl FnOnce(Value<'a>) -> Option<T>,
    ) -> Result<Option<T>, DecodeError> {
        match self.0.field()? {
            Value::Null => Ok(None),
            value => convert(value)
                .map(Some)
                .ok_or(DecodeError::Expected(expected)),
        }
    }

    pub(super) fn skip(&mut self, count: usize) -> Result<&mut Self, DecodeError> {
        for _ in 0..count {
            self.0.raw_field()?;
        }
        Ok(self)
    }

    pub(super) fn number<T: TryFrom<i128>>(&mut self) -> Result<Option<T>, DecodeError> {
        self.next("an integer within the range of its field", Value::integer)
    }

    pub(super) fn bool(&mut self) -> Result<Option<bool>, DecodeError> {
        self.next("a boolean", |value| match value {
            Value::Bool(value) => Some(value),
            _ => None,
        })
    }

    /// A boolean whose default is false.
    pub(super) fn flag(&mut self) -> Result<bool, DecodeError> {
        Ok(self.bool()? == Some(true))
    }

    pub(super) fn text(&mut self) -> Result<Option<&'a str>, DecodeError> {
        self.next("a string or symbol", Value::text)
    }

    pub(super) fn binary(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        self.next("a binary value", |value| match value {
            Value::Binary(bytes) => Some(bytes),
            _ => None,
        })
    }

    pub(super) fn composite(&mut self) -> Result<Option<(u64, Self)>, DecodeError> {
        Self::of(self.0.field()?)
    }

    pub(super) fn symbols(&mut self) -> Result<Symbols<'a>, DecodeError> {
        self.0.field().map(Symbols)
    }

    pub(super) fn map(&mut self) -> Result<Map<'a>, DecodeError> {
        let entries = self.next("a map", |value| match value {
            Value::Map(entries) => Some(entries),
            _ => None,
        })?;
        Ok(Map(entries.unwrap_or(Items::EMPTY)))
    }
}

/// A mandatory field's value.
pub(super) fn required<T>(field: Option<T>, name: &'static str) -> Result<T, DecodeError> {
    field.ok_or(DecodeError::Expected(name))
}

/// A field with any number of symbols.
#[derive(Debug, Clone, Copy)]
pub(super) struct Symbols<'a>(Value<'a>);

impl Symbols<'_> {
    pub(super) const NONE: Self = Self(Value::Null);

    pub(super) fn contains(self, symbol: &str) -> bool {
        match self.0 {
            Value::Array(items) | Value::List(items) => {
                let mut symbols = items.map_while(|item| item.ok()?.text());
                symbols.any(|it| it == symbol)
            }
            single => single.text() == Some(symbol),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        match self.0 {
            Value::Array(items) | Value::List(items) => items.remaining() == 0,
            single => single.text().is_none(),
        }
    }
}

/// A validated map with symbolic keys.
#[derive(Debug, Clone, Copy)]
pub(super) struct Map<'a>(pub(super) Items<'a>);

impl<'a> Map<'a> {
    pub(super) fn get(mut self, key: &str) -> Option<Value<'a>> {
        let mut entries = std::iter::from_fn(|| self.0.entry().ok()?);
        let found = entries.find(|(name, _)| name.text() == Some(key));
        found.map(|(_, value)| value)
    }
}
