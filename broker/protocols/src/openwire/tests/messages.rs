//! Messages on their way from a client to the store, and from there to a consumer.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use replicamq_core::{
    ConnectionId, Delivery, DeliveryId, Primitive, PrimitiveMap, Repeat, SubscriptionId, Text,
};
use replicamq_proto::store::v1::{self as store, BodyType, Format, Header};

use super::Peer;
use crate::local::{Body, Parts, tests as local};
use crate::openwire::{
    ConsumerId, Decoder, Destination, DestinationInfo, DestinationType, Dispatch, Encoder, Message,
    MessageDispatch, MessageId, MessageType, RemoveInfo, Structure, Terms, Unfit, VERSION,
};

pub(super) fn terms(version: u8, tight: bool, cache: Option<u16>) -> Terms {
    Terms {
        version,
        tight,
        stack_traces: false,
        cache,
        frame_bytes_max: usize::MAX,
        silence_ms: 0,
        silence_after_ms: 0,
    }
}

fn delivery(message: store::Message) -> Delivery {
    Delivery {
        connection: ConnectionId(1),
        subscription: SubscriptionId(2),
        delivery: DeliveryId(77),
        message: Arc::new(message),
        redelivered: true,
        redeliveries: 3,
        begins_group: true,
        is_doubtful: false,
    }
}

fn consumer() -> ConsumerId {
    ConsumerId::from("ID:host-1-2-0:1:1:2")
}

/// What a consumer gets. The frame must be the one that the table of structures makes of it.
fn dispatched(message: store::Message, terms: &Terms) -> Message {
    let delivery = delivery(message);
    let consumer_id = consumer();
    let mut encoder = Encoder::default();
    encoder.agree(terms);
    let mut peer = Peer::new(terms);
    let mut dispatch = MessageDispatch::default();
    // The second time with what is in the cache.
    for _ in 0..2 {
        let mut frame = BytesMut::new();
        let written = Dispatch {
            sent_ms: 0,
            consumer_id: &consumer_id,
            delivery: &delivery,
        };
        encoder.encode(&written, &mut frame).unwrap();
        let Structure::MessageDispatch(read) = peer.mirror(&frame, "dispatch") else {
            panic!("it is a dispatch");
        };
        dispatch = read;
    }
    assert_eq!(dispatch.consumer_id, Some(consumer_id));
    assert_eq!(dispatch.redelivery_counter, 3);
    let message = dispatch.message.unwrap();
    assert_eq!(message.redelivery_counter, 3);
    assert_eq!(message.destination, dispatch.destination);
    message
}

/// One entry with a name of one letter.
fn property(name: u8, code: u8, value: &[u8]) -> Vec<u8> {
    [&[0, 1, name, code], value].concat()
}

fn properties(entries: &[Vec<u8>]) -> Bytes {
    let count = u32::try_from(entries.len()).unwrap();
    [&count.to_be_bytes()[..], &entries.concat()]
        .concat()
        .into()
}

fn queue(name: &str) -> Destination {
    Destination {
        kind: DestinationType::Queue,
        physical_name: name.into(),
    }
}

/// With all that a client's program can set.
pub(super) fn full(kind: MessageType) -> Message {
    let id = MessageId::from("ID:host-1-2-0:1:1:1:5");
    Message {
        kind,
        producer_id: id.producer_id.clone(),
        message_id: Some(id),
        destination: Some(queue("orders")),
        original_destination: Some(queue("first")),
        group_id: Some("group".to_owned()),
        group_sequence: -1,
        correlation_id: Some("correlation".to_owned()),
        persistent: true,
        expiration: 5_000_000_000_000,
        priority: 9,
        reply_to: Some(Destination {
            kind: DestinationType::TempTopic,
            physical_name: "ID:host-1-2-0:1:1".into(),
        }),
        timestamp: 1_700_000_000_000,
        jms_type: Some("type".to_owned()),
        content: Some(Bytes::from_static(b"\0\0\0\x01x")),
        marshalled_properties: Some(properties(&[property(b'n', 5, &[0, 0, 0, 7])])),
        compressed: true,
        user_id: Some("user".to_owned()),
        ..Message::default()
    }
}

#[test]
fn a_message_reaches_its_consumer_as_it_was_sent() {
    for kind in [
        MessageType::Plain,
        MessageType::Bytes,
        MessageType::Map,
        MessageType::Object,
        MessageType::Stream,
        MessageType::Text,
        MessageType::Blob,
    ] {
        let mut sent = full(kind);
        if kind == MessageType::Blob {
            sent.remote_blob_url = Some("http://host/blob".to_owned());
            sent.mime_type = Some("text/plain".to_owned());
            sent.deleted_by_broker = true;
        }
        for version in 1..=VERSION {
            let terms = terms(version, version % 2 == 0, Some(1024));
            let (stored, schedule) = sent.clone().into_stored().unwrap();
            assert_eq!(schedule, None);
            assert_eq!(stored.id, "ID:host-1-2-0:1:1:1:5");
            assert_eq!(stored.destination, "/queue/orders");
            let mut got = dispatched(stored, &terms);
            let id = got.message_id.as_mut().unwrap();
            assert_eq!(std::mem::take(&mut id.broker_sequence_id), 77);
            got.redelivery_counter = 0;
            let begins_group = std::mem::take(&mut got.jmsx_group_first_for_consumer);
            assert_eq!(begins_group, version >= 10);
            assert_eq!(got.user_id, None);
            got.user_id.clone_from(&sent.user_id);
            assert_eq!(got, sent, "{version}");
        }
    }
}

#[test]
fn what_the_broker_adds_is_a_property_beside_those_of_the_client() {
    let (mut stored, _) = full(MessageType::Text).into_stored().unwrap();
    for (name, value) in [
        ("n", "of the broker"),
        ("scheduledJobId", "first"),
        ("scheduledJobId", "x"),
    ] {
        stored.headers.push(Header {
            name: name.to_owned(),
            value: value.to_owned(),
        });
    }
    let got = dispatched(stored, &terms(VERSION, true, None));
    let map = got.marshalled_properties.unwrap();
    let map: Vec<_> = PrimitiveMap::new(&map).map(Result::unwrap).collect();
    let last = |name: &str| &map.iter().rfind(|(known, _)| *known == *name).unwrap().1;
    assert_eq!(map.len(), 4);
    let text = |text: &'static str| Primitive::Text(Text(text.as_bytes()));
    assert_eq!(*last("n"), text("of the broker"));
    assert_eq!(*last("scheduledJobId"), text("first"));
}

#[test]
fn a_message_of_the_local_client_is_an_ordinary_jms_message() {
    let map = Body::Map([("k".to_owned(), true.into())].into());
    for (body, kind, content) in [
        (Body::Empty, MessageType::Plain, None),
        (
            "😀".into(),
            MessageType::Text,
            Some(&b"\0\0\0\x06\xed\xa0\xbd\xed\xb8\x80"[..]),
        ),
        (vec![1, 2].into(), MessageType::Bytes, Some(b"\x01\x02")),
        (map, MessageType::Map, Some(b"\0\0\0\x01\0\x01k\x01\x01")),
    ] {
        let parts = Parts {
            destination: "/queue/a".to_owned(),
            id: Some("m-1".to_owned()),
            correlation_id: Some("c".to_owned()),
            reply_to: Some("/queue/replies".to_owned()),
            jms_type: Some("t".to_owned()),
            group_id: Some("g".to_owned()),
            group_sequence: 2,
            properties: [("n".to_owned(), 7.into())].into(),
            body,
            ..Parts::default()
        };
        let (stored, _) = local::build(parts.clone()).unwrap();
        let got = dispatched(stored, &terms(VERSION, true, None));
        assert_eq!((got.kind, got.content.as_deref()), (kind, content));
        assert_eq!(got.reply_to, Some(queue("replies")));
        let typed = properties(&[property(b'n', 5, &[0, 0, 0, 7])]);
        assert_eq!(got.marshalled_properties, Some(typed));
        // A JMS client forwards it.
        let (forwarded, _) = got.into_stored().unwrap();
        assert_eq!(local::read(&forwarded, None), Ok(parts));
    }
}

fn stomp(headers: &[(&str, &str)], kind: BodyType, body: &[u8]) -> store::Message {
    let header = |(name, value): &(&str, &str)| Header {
        name: (*name).to_owned(),
        value: (*value).to_owned(),
    };
    store::Message {
        id: "m-12".to_owned(),
        destination: "/queue/a".to_owned(),
        format: Format::Stomp.into(),
        headers: headers.iter().map(header).collect(),
        body: body.to_vec().into(),
        body_type: kind.into(),
        ..store::Message::default()
    }
}

#[test]
fn a_stomp_message_is_one_of_jms() {
    let headers = [
        ("correlation-id", "c"),
        ("reply-to", "/queue/answers"),
        ("type", "t"),
        ("colour", "grün"),
        ("JMSXGroupID", "g"),
        ("JMSXGroupSeq", "-1"),
    ];
    let terms = terms(VERSION, true, Some(1024));
    let got = dispatched(stomp(&headers, BodyType::Text, "😀".as_bytes()), &terms);
    assert_eq!(got.kind, MessageType::Text);
    assert_eq!(
        got.content.unwrap(),
        &b"\0\0\0\x06\xed\xa0\xbd\xed\xb8\x80"[..]
    );
    assert_eq!(got.correlation_id.unwrap(), "c");
    assert_eq!(got.reply_to, Some(queue("answers")));
    assert_eq!(got.jms_type.unwrap(), "t");
    assert_eq!(
        (got.group_id.as_deref(), got.group_sequence),
        (Some("g"), -1)
    );
    let properties = got.marshalled_properties.unwrap();
    assert_eq!(
        properties,
        &b"\0\0\0\x01\0\x06colour\x09\0\x05gr\xc3\xbcn"[..]
    );
    assert_eq!(got.message_id.unwrap().to_string(), "m-12");

    let got = dispatched(
        stomp(&[("reply-to", "/exchange/x")], BodyType::Bytes, b"\0"),
        &terms,
    );
    assert_eq!(got.kind, MessageType::Bytes);
    assert_eq!(got.content.unwrap(), &b"\0"[..]);
    assert_eq!(got.reply_to, None);
    let properties = got.marshalled_properties.unwrap();
    assert!(properties.ends_with(b"/exchange/x"), "{properties:?}");

    let got = dispatched(stomp(&[], BodyType::Text, b"\xff"), &terms);
    assert_eq!(got.content.unwrap(), &b"\0\0\0\x01\xff"[..]);
    assert_eq!(got.marshalled_properties, None);
}

#[test]
fn an_advisory_has_the_structure_that_clients_look_for() {
    let terms = terms(VERSION, true, Some(1024));
    let advisory = |headers: &[(&str, &str)]| {
        let message = stomp(headers, BodyType::Unspecified, b"");
        let message = store::Message {
            destination: "/topic/ActiveMQ.Advisory.X".to_owned(),
            ..message
        };
        dispatched(message, &terms)
    };
    let got = advisory(&[
        ("type", "Advisory"),
        ("dataStructure", "DestinationInfo"),
        ("operationType", "1"),
        ("destinationUrl", "temp-queue://ID:host-1:1"),
    ]);
    assert_eq!(
        (got.kind, got.jms_type.as_deref()),
        (MessageType::Plain, Some("Advisory"))
    );
    let expected = DestinationInfo {
        destination: Some(Destination {
            kind: DestinationType::TempQueue,
            physical_name: "ID:host-1:1".into(),
        }),
        operation_type: 1,
        ..DestinationInfo::default()
    };
    assert_eq!(*got.data_structure.unwrap(), expected.into());
    let got = advisory(&[
        ("dataStructure", "RemoveInfo"),
        ("connectionId", "c"),
        ("consumerId", "c:1:2"),
        ("consumerCount", "3"),
    ]);
    let expected = RemoveInfo {
        object_id: Some(ConsumerId::from("c:1:2").into()),
        ..RemoveInfo::default()
    };
    assert_eq!(*got.data_structure.unwrap(), expected.into());
    let properties = got.marshalled_properties.unwrap();
    let count = PrimitiveMap::new(&properties).get("consumerCount");
    assert_eq!(count, Some(Primitive::Int(3)));
}

#[test]
fn an_advisory_about_a_message_shows_it_with_its_properties() {
    let lost = store::Message {
        id: "m-7".to_owned(),
        ..stomp(
            &[("order", "7"), ("correlation-id", "c")],
            BodyType::Text,
            b"",
        )
    };
    let message = store::Message {
        destination: "/topic/ActiveMQ.Advisory.Expired.Queue.a".to_owned(),
        about: Some(Box::new(lost)),
        ..stomp(&[("discardedCount", "1")], BodyType::Unspecified, b"")
    };
    let got = dispatched(message, &terms(VERSION, true, Some(1024)));
    let Structure::Message(lost) = *got.data_structure.unwrap() else {
        panic!("it is about a message");
    };
    assert_eq!(lost.kind, MessageType::Text);
    assert_eq!(lost.message_id.unwrap().to_string(), "m-7");
    assert_eq!(lost.correlation_id.as_deref(), Some("c"));
    let properties = lost.marshalled_properties.unwrap();
    assert!(properties.ends_with(b"\0\x05order\x09\0\x017"));
}

#[test]
fn words_for_later_are_taken_out_of_the_properties() {
    let named = |name: &str, code: u8, value: &[u8]| {
        let length = u16::try_from(name.len()).unwrap().to_be_bytes();
        [&length, name.as_bytes(), &[code], value].concat()
    };
    let with = |entries: &[Vec<u8>]| Message {
        marshalled_properties: Some(properties(entries)),
        ..full(MessageType::Text)
    };
    let own = property(b'n', 9, b"\0\x01x");
    let delay = named("AMQ_SCHEDULED_DELAY", 6, &500_i64.to_be_bytes());
    let repeat = named("AMQ_SCHEDULED_REPEAT", 5, &2_i32.to_be_bytes());
    let (stored, schedule) = with(&[delay.clone(), own.clone(), repeat])
        .into_stored()
        .unwrap();
    let schedule = schedule.unwrap();
    assert_eq!(
        (schedule.delay_ms, schedule.repeat),
        (500, Repeat::Times(2))
    );
    assert_eq!(stored.properties, properties(&[own]));
    let (stored, _) = with(&[delay]).into_stored().unwrap();
    assert!(stored.properties.is_empty());

    let slip = with(&[named("AMQ_SCHEDULED_DELAYS", 5, &[0; 4])]);
    assert!(matches!(slip.into_stored(), Err(Unfit::Unknown { .. })));
    let label = [named("AMQ_SCHEDULED_ID", 5, &[0; 4])];
    let delay = [named("AMQ_SCHEDULED_DELAY", 5, &[0, 0, 0, 1])];
    let (stored, schedule) = with(&[label.clone(), delay.clone()].concat())
        .into_stored_in(false, replicamq_core::Compatibility::ActiveMq)
        .unwrap();
    assert_eq!(stored.properties, properties(&label));
    assert_eq!(schedule.unwrap().properties, properties(&delay));
    let soon = with(&[named("AMQ_SCHEDULED_DELAY", 9, b"\0\x04soon")]);
    let unfit = soon.into_stored().unwrap_err().to_string();
    assert_eq!(
        unfit,
        "AMQ_SCHEDULED_DELAY:soon is not a number of milliseconds"
    );
}

/// Java decodes overlong UTF-8, so each of these names would be `JMSXUserID` to a consumer.
#[test]
fn no_encoding_of_the_user_id_property_is_stored() {
    for (first, is_removed) in [
        (&b"J"[..], true),
        (b"\xc1\x8a", true),
        (b"\xe0\x81\x8a", true),
        (b"\xc1\x8b", false),
    ] {
        let length = u16::try_from(first.len() + 9).unwrap().to_be_bytes();
        let entry = [&length, first, b"MSXUserID", b"\x09\0\x04root"].concat();
        let sent = Message {
            marshalled_properties: Some(properties(&[entry])),
            ..full(MessageType::Text)
        };
        let (stored, _) = sent.into_stored().unwrap();
        assert_eq!(stored.properties.is_empty(), is_removed, "{first:?}");
    }
}

#[test]
fn a_message_that_others_could_not_read_is_refused() {
    let broken = Message {
        marshalled_properties: Some(Bytes::from_static(&[0, 0, 0, 1, 0])),
        ..full(MessageType::Text)
    };
    assert!(matches!(broken.into_stored(), Err(Unfit::Properties(_))));
    let lost = Message {
        destination: None,
        ..full(MessageType::Text)
    };
    assert_eq!(lost.into_stored(), Err(Unfit::NoDestination));
}

/// A selector of a few thousand names would hold up everybody.
#[test]
fn a_message_has_no_more_properties_than_selectors_can_bear() {
    let list = |count: u32| [&count.to_be_bytes()[..], &vec![0; count as usize]].concat();
    for (inner, is_taken) in [(999, true), (1_000, false)] {
        let message = Message {
            marshalled_properties: Some(properties(&[property(b'n', 12, &list(inner))])),
            ..full(MessageType::Text)
        };
        let expected = if is_taken {
            None
        } else {
            Some(Unfit::TooManyProperties)
        };
        assert_eq!(message.into_stored().err(), expected);
    }
}

/// A client that says no size has room for 16,383.
#[test]
fn no_more_names_are_remembered_than_we_offer() {
    let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
    encoder.agree(&terms(VERSION, true, Some(16_383)));
    decoder.agree(&terms(VERSION, true, Some(1_024)));
    for number in 0..2_000 {
        let info = DestinationInfo {
            destination: Some(queue(&number.to_string())),
            ..DestinationInfo::default()
        };
        let mut frame = BytesMut::new();
        encoder.encode(&info, &mut frame).unwrap();
        assert_eq!(decoder.decode(&mut frame), Ok(Some(info.into())));
    }
}

proptest! {
    /// Whatever is stored, the frame is the one that the table of structures makes.
    #[test]
    fn a_dispatch_is_written_like_any_structure(
        names in prop::collection::vec("[a-c]|type|reply-to|JMSXGroupID|JMSXUserID|original-destination|ü", 0..6),
        value in "/queue/x|[\0-\u{7f}]{0,3}|😀|/topic/a,/queue/b",
        id in "(ID:)?[a-c]{0,3}(:[0-9]{1,2}){0,4}",
        (kind, format) in (0..9, 0..4),
        (body, typed) in (any::<Vec<u8>>(), any::<bool>()),
        (version, tight, cache) in (1..=VERSION, any::<bool>(), prop::option::of(101..1024_u16)),
    ) {
        let headers: Vec<_> = names.iter().map(|name| (&**name, &*value)).collect();
        let message = store::Message {
            id,
            format,
            body_type: kind,
            properties: if typed { properties(&[property(b'n', 1, &[1])]) } else { Bytes::new() },
            ..stomp(&headers, BodyType::Text, &body)
        };
        let got = dispatched(message.clone(), &terms(version, tight, cache));
        prop_assert_eq!(got.message_id.unwrap().to_string(), message.id);
    }
}
