//! Messages that are too large.

use replicamq_core::{BodyStep, CHUNK_BYTES};
use replicamq_proto::store::v1 as store;

use super::transact::{local, step};
use super::*;
use crate::openwire::{Message, MessageId, MessageType, ProducerId, ProducerInfo, TransactionId};

/// So much may a frame have here.
const FRAME_BYTES_MAX: usize = 20_000;

/// A client whose messages may have so much.
fn connected() -> Talk {
    let mut config = SessionConfig::default();
    config.openwire.frame_bytes_max = FRAME_BYTES_MAX;
    Talk::configured(config).connect()
}

fn message(base: BaseCommand, bytes: usize, transaction_id: Option<TransactionId>) -> Message {
    let producer_id = ProducerId {
        connection_id: OWN.into(),
        session_id: 1,
        value: 2,
    };
    Message {
        base,
        kind: MessageType::Bytes,
        message_id: Some(MessageId {
            producer_id: Some(producer_id.clone()),
            ..MessageId::default()
        }),
        producer_id: Some(producer_id),
        destination: Some(queue("a")),
        transaction_id,
        priority: 4,
        content: Some(vec![b'x'; bytes].into()),
        ..Message::default()
    }
}

/// What the client hears of it.
const REASON: &str = "bytes on the wire, and the limit is 20000: split it into smaller messages, or raise frame_bytes_max";

/// Answers the last command as the core does.
fn refuse(talk: &mut Talk) {
    let Some(Command::Body(BodyStep::Refuse {
        refusal, receipt, ..
    })) = talk.out.commands.pop()
    else {
        panic!("the core was not told of the refusal");
    };
    talk.refused(receipt.map(|it| it.0), *refusal);
}

/// The body that the core would put together from these commands, which end in a send.
fn uploaded(commands: Vec<Command>) -> (Vec<u8>, store::Message) {
    let mut body = Vec::new();
    for command in commands {
        match command {
            Command::Body(BodyStep::Begin(_)) => body.clear(),
            Command::Body(BodyStep::Append(chunk)) => body.extend_from_slice(&chunk),
            Command::Send(send) => return ([&body[..], &send.message.body].concat(), send.message),
            other => panic!("{other:?}"),
        }
    }
    panic!("no send");
}

#[test]
fn content_is_cut_into_chunks_in_every_encoding_however_it_arrives() {
    for (tight, cache, read_bytes) in [(true, Some(1_024), 70_001), (false, None, 1 << 30)] {
        let offer = Terms {
            tight,
            cache,
            ..offer()
        };
        let mut talk = Talk::fresh().connect_with(offer);
        for bytes in [
            CHUNK_BYTES,
            CHUNK_BYTES + 1,
            2 * CHUNK_BYTES,
            3 * CHUNK_BYTES + 7,
            10,
        ] {
            let content: Vec<u8> = (0..=250).cycle().take(bytes).collect();
            let sent = Message {
                content: Some(content.clone().into()),
                correlation_id: Some("before the content".to_owned()),
                ..message(asks(7), 0, None)
            };
            let mut frame = BytesMut::new();
            talk.encoder.encode(&sent, &mut frame).unwrap();
            for piece in frame.chunks(read_bytes) {
                talk.input.extend_from_slice(piece);
                talk.session
                    .receive(&mut talk.input, talk.now_ms, &mut talk.out);
                assert!(talk.session.room() <= CHUNK_BYTES + 1_000);
            }
            let (body, stored) = uploaded(std::mem::take(&mut talk.out.commands));
            assert!(body == content, "{bytes} bytes");
            assert_eq!(stored.external_body.is_some(), bytes > CHUNK_BYTES);
            assert_eq!(stored.destination, "/queue/a");
            assert!(
                stored
                    .headers
                    .iter()
                    .any(|header| header.value == "before the content")
            );
        }
    }
}

/// With `failover:` it would connect again, and send it again, for ever.
#[test]
fn one_is_refused_and_its_client_goes_on() {
    let mut talk = connected();
    talk.says(message(asks(7), 3_000_000, None));
    refuse(&mut talk);
    let told = talk.gets().concat();
    assert!(told.contains("correlation_id: 7, exception"), "{told}");
    assert!(told.contains("javax.jms.JMSException"), "{told}");
    assert!(told.contains(REASON), "{told}");
    // With names that it put into the cache.
    talk.says(message(asks(8), 2, None));
    assert_eq!(
        talk.hears(),
        [r#"send /queue/a id=ID:c:1:2:0 key=ID:c:1:2:0 owed=2 b"xx""#]
    );
}

#[test]
fn who_waits_for_no_answer_hears_of_an_error() {
    let mut talk = connected();
    talk.says(message(BaseCommand::default(), 3_000_000, None));
    refuse(&mut talk);
    let told = talk.gets().concat();
    assert!(told.starts_with("ConnectionError"), "{told}");
    assert!(told.contains(REASON), "{told}");
    assert_eq!(talk.hears(), [""; 0]);
}

#[test]
fn its_transaction_goes_with_it_and_no_other() {
    let mut talk = connected();
    for number in 1..=2 {
        talk.says(step(number, 0, local(number.into())));
    }
    talk.hears();
    let base = BaseCommand::default();
    talk.says(message(base, 3_000_000, Some(local(2))));
    let told = talk.hears().concat();
    assert!(told.starts_with("spoil 2 "), "{told}");
    assert!(told.contains(REASON), "{told}");
}

/// Its producer counts what it has sent, and waits for ever if nobody takes that back.
#[test]
fn its_window_opens_by_all_that_was_sent() {
    let mut talk = connected();
    let sent = message(BaseCommand::default(), 3_000_000, None);
    talk.says(ProducerInfo {
        producer_id: sent.producer_id.clone(),
        window_size: 5_000_000,
        ..ProducerInfo::default()
    });
    talk.says(sent);
    refuse(&mut talk);
    let told = talk.gets();
    let [window, error] = &told[..] else {
        panic!("{told:?}");
    };
    assert!(window.ends_with("size: 3001024 }"), "{window}");
    assert!(error.starts_with("ConnectionError"), "{error}");
}

/// Others wait for room that they will use.
#[test]
fn nothing_of_it_is_kept_and_no_room_is_asked_for() {
    let mut talk = connected();
    let mut frame = BytesMut::new();
    let sent = message(asks(7), 3_000_000, None);
    talk.encoder.encode(&sent, &mut frame).unwrap();
    while !frame.is_empty() {
        assert_eq!(talk.gets(), [""; 0]);
        let length = frame.len().min(100_000);
        talk.input.extend_from_slice(&frame.split_to(length));
        assert_eq!(talk.receive(), Flow::Read);
        let session = &talk.session;
        assert_eq!(
            (talk.input.len(), session.room(), session.wanted()),
            (0, 0, 0)
        );
    }
    refuse(&mut talk);
    assert_eq!(talk.gets().len(), 1);
}
