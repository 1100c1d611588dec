//! Large bodies pass through a session in chunks, so that no frame is ever in memory as a whole.

use std::sync::Arc;

use bytes::Bytes;
use replicamq_core::{
    BodyStep, Command, Content, Conversion, Encoding, MESSAGE_BYTES_MAX, MessageView,
};
use replicamq_proto::store::v1::{BodyType, ExternalBody, Message};

use super::is_wrapped;

/// The largest frame that is read as a whole. It leaves the stored message 1 MiB for what encoding adds.
pub(crate) const WHOLE_FRAME_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (1 << 20);

/// A chunk that a decoder has cut from the body of the frame at hand.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// Set on the first chunk of a body.
    pub(crate) begins: Option<Encoding>,
    pub(crate) data: Bytes,
}

impl Chunk {
    pub(crate) fn hand_over(self, commands: &mut Vec<Command>) {
        let steps = self.begins.map(BodyStep::Begin).into_iter();
        commands.extend(
            steps
                .chain([BodyStep::Append(self.data)])
                .map(Command::Body),
        );
    }
}

/// The marker by which a send takes the chunks that preceded it, if there were any.
pub(crate) fn marker(chunked_bytes: usize) -> Option<Box<ExternalBody>> {
    (chunked_bytes > 0).then(Box::default)
}

/// The place in a frame where the owner of the socket must insert a message's external body.
#[derive(Debug, Clone)]
pub struct Gap {
    /// Its body exists as long as this is held.
    pub message: Arc<Message>,
    /// What to do to each chunk.
    pub conversion: Conversion,
    /// The length of the converted body.
    pub bytes: u64,
    /// How many of the bytes written for the frame follow the body.
    pub tail_bytes: usize,
}

/// How an external body reaches a consumer: the conversion, and the length after it.
pub(crate) type Rendition = (Conversion, u64);

/// For an OpenWire consumer. A converted text is preceded by its length, which is not part of the result.
pub(crate) fn for_openwire(message: &Message) -> Option<Rendition> {
    let body = message.external_body.as_ref()?;
    let view = MessageView::new(message);
    let is_converted = match view.content() {
        Content::Plain(_) => view.body_type() == BodyType::Text && body.is_utf8,
        Content::OpenWire { .. } | Content::Amqp(_) => false,
    };
    Some(if is_converted {
        (Conversion::ToModifiedUtf8, body.converted_length)
    } else {
        (Conversion::None, body.length)
    })
}

/// For a STOMP consumer. `None` also if the body cannot be converted chunk by chunk.
pub(crate) fn for_stomp(message: &Message) -> Option<Rendition> {
    let body = message.external_body.as_ref()?;
    let view = MessageView::new(message);
    match (view.content(), view.body_type()) {
        _ if view.is_compressed() || is_wrapped(message) => None,
        (Content::OpenWire { .. }, BodyType::Text) => {
            Some((Conversion::ToUtf8, body.converted_length))
        }
        (Content::OpenWire { .. }, BodyType::Bytes) | (Content::Plain(_), _) => {
            Some((Conversion::None, body.length))
        }
        (Content::OpenWire { .. } | Content::Amqp(_), _) => None,
    }
}

/// For an AMQP or MQTT consumer, which also gets a serialized object as bytes.
pub(crate) fn for_bytes(message: &Message) -> Option<Rendition> {
    let body = message.external_body.as_ref()?;
    let view = MessageView::new(message);
    if view.body_type() == BodyType::Object && !view.is_compressed() && !message.encoded_body {
        return Some((Conversion::None, body.length));
    }
    for_stomp(message)
}

/// For an AMQP consumer, which gets AMQP body sections as they are stored.
pub(crate) fn for_amqp(message: &Message) -> Option<Rendition> {
    let body = message.external_body.as_ref()?;
    if message.encoded_body {
        return Some((Conversion::None, body.length));
    }
    for_bytes(message)
}
