//! Encodes ActiveMQ's primitive values, for the bodies of map messages that the broker creates.

use bytes::Bytes;

use crate::util::modified_utf8;

use super::{LIST, MAP};

/// Longer strings get a four-byte length, as in ActiveMQ.
const SHORT_TEXT_BYTES: usize = 8_191;

/// Appends values to a map body. The caller writes as many entries or items as it announced, and a
/// [`name`](Self::name) before each value of a map.
#[derive(Debug)]
pub struct PrimitiveWriter(Vec<u8>);

impl PrimitiveWriter {
    /// Starts a body with this number of entries.
    pub fn new(entries: usize) -> Self {
        Self(length(entries).to_vec())
    }

    /// Writes the name of the next entry, or returns `None` if it exceeds 65,535 bytes.
    pub fn name(&mut self, name: &str) -> Option<&mut Self> {
        let name = java_utf8(name);
        self.0.extend(u16::try_from(name.len()).ok()?.to_be_bytes());
        self.0.extend(name);
        Some(self)
    }

    pub fn null(&mut self) {
        self.put(0, &[]);
    }

    pub fn bool(&mut self, value: bool) {
        self.put(1, &[value.into()]);
    }

    pub fn byte(&mut self, value: i8) {
        self.put(2, &value.to_be_bytes());
    }

    pub fn char(&mut self, value: u16) {
        self.put(3, &value.to_be_bytes());
    }

    pub fn short(&mut self, value: i16) {
        self.put(4, &value.to_be_bytes());
    }

    pub fn int(&mut self, value: i32) {
        self.put(5, &value.to_be_bytes());
    }

    pub fn long(&mut self, value: i64) {
        self.put(6, &value.to_be_bytes());
    }

    pub fn double(&mut self, value: f64) {
        self.put(7, &value.to_be_bytes());
    }

    pub fn float(&mut self, value: f32) {
        self.put(8, &value.to_be_bytes());
    }

    pub fn text(&mut self, value: &str) {
        let text = java_utf8(value);
        let length = length(text.len());
        if text.len() < SHORT_TEXT_BYTES {
            self.put(9, &length[2..]);
        } else {
            self.put(13, &length);
        }
        self.0.extend(text);
    }

    pub fn bytes(&mut self, value: &[u8]) {
        self.put(10, &length(value.len()));
        self.0.extend(value);
    }

    /// Starts a nested map.
    pub fn map(&mut self, entries: usize) {
        self.put(MAP, &length(entries));
    }

    /// Starts a list.
    pub fn list(&mut self, items: usize) {
        self.put(LIST, &length(items));
    }

    pub fn finish(self) -> Bytes {
        self.0.into()
    }

    fn put(&mut self, code: u8, bytes: &[u8]) {
        self.0.push(code);
        self.0.extend(bytes);
    }
}

fn length(count: usize) -> [u8; 4] {
    let count = i32::try_from(count).expect("a message is smaller than 2 GiB");
    count.to_be_bytes()
}

fn java_utf8(text: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    modified_utf8::encode(text, &mut out);
    out
}
