//! The functions that fuzzers call with any bytes, for all protocols: see `replicamq-fuzzing`.

mod amqp_session;
mod bridge;
mod frames;
mod message_formats;
mod mqtt_session;
mod openwire;
mod openwire_session;
mod session;
mod transformation;
mod websocket;

use replicamq_fuzzing::Input;

pub use amqp_session::amqp_session;
pub use bridge::bridge;
pub use frames::stomp_frames;
pub use message_formats::message_formats;
pub use mqtt_session::mqtt_session;
pub use openwire::openwire;
pub use openwire_session::openwire_session;
pub use session::stomp_session;
pub use transformation::transformation;
pub use websocket::websocket;

/// A stream in pieces, as the network may deliver it.
fn cut<'a>(mut stream: &'a [u8], sizes: &mut Input<'_>) -> impl Iterator<Item = &'a [u8]> {
    std::iter::from_fn(move || {
        if stream.is_empty() {
            return None;
        }
        let size = match usize::from(sizes.byte()) {
            0 => stream.len(),
            size => size.min(stream.len()),
        };
        let (piece, rest) = stream.split_at(size);
        stream = rest;
        Some(piece)
    })
}

#[cfg(test)]
mod tests {
    use replicamq_fuzzing::replay;

    #[test]
    fn the_corpus_of_stomp_frames_passes() {
        replay("stomp_frames", super::stomp_frames);
    }

    #[test]
    fn the_corpus_of_stomp_sessions_passes() {
        replay("stomp_session", super::stomp_session);
    }

    #[test]
    fn the_corpus_of_openwire_passes() {
        replay("openwire", super::openwire);
    }

    #[test]
    fn the_corpus_of_openwire_sessions_passes() {
        replay("openwire_session", super::openwire_session);
    }

    #[test]
    fn the_corpus_of_bridges_passes() {
        replay("bridge", super::bridge);
    }

    proptest::proptest! {
        #[test]
        fn random_bridges_pass(data in proptest::collection::vec(proptest::prop_oneof![0..9_u8, proptest::sample::select(&b"a.>,"[..])], 0..300)) {
            super::bridge(&data);
        }
    }

    #[test]
    fn the_corpus_of_message_formats_passes() {
        replay("message_formats", super::message_formats);
    }

    #[test]
    fn the_corpus_of_transformations_passes() {
        replay("transformation", super::transformation);
    }

    #[test]
    fn the_corpus_of_websockets_passes() {
        replay("websocket", super::websocket);
    }
}
