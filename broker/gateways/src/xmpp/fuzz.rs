//! The entry point for fuzzers. It takes any bytes, and panics if a property is violated.

use replicamq::Value;
use replicamq::gateway::LoginError;
use replicamq_core::xml::is_xml_char;
use replicamq_core::{Address, DestinationKind};

use super::decoder::{Decoder, Element, Event};
use super::error::{End, StreamError};
use super::framer::Framer;
use super::jid::{Account, Name};
use super::mapping::{self, Header, Source};
use super::negotiation::{self, Negotiation, Step};
use super::reply::{self, Occupancy};
use super::request::{self, Request};
use super::xml::{Xml, ns};

/// Small, so that fuzzers reach it.
const STANZA_BYTES_MAX: usize = 1 << 10;

pub(super) const HEADER: &str = "<stream:stream xmlns='jabber:client' \
    xmlns:stream='http://etherx.jabber.org/streams' to='example' version='1.0'>";

/// The login of `ann` with the password `secret`.
pub(super) const AUTH: &str =
    "<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>AGFubgBzZWNyZXQ=</auth>";

pub(super) const BIND: &str = "<iq type='set' id='b'>\
    <bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'><resource>r</resource></bind></iq>";

/// Uses the input as a whole stream, as the stanzas of a bound client, and as a message from another protocol.
pub fn xmpp_stream(data: &[u8]) {
    let piece_bytes = 1 + data.len() % 7;
    let login = [HEADER, AUTH, HEADER, BIND].concat();
    for input in [data, &[login.as_bytes(), data].concat()] {
        let whole = converse(input, usize::MAX);
        assert_eq!(converse(input, piece_bytes), whole, "splitting matters");
    }
    delivery_stays_text(&String::from_utf8_lossy(data));
}

/// The broker's side of a connection without I/O. The only password is `secret`, and messages are echoed.
struct Server {
    framer: Framer,
    decoder: Decoder,
    negotiation: Negotiation,
    account: Option<Account>,
    /// The output of the current stream.
    xml: Xml,
    /// The children of the earlier streams' elements.
    written: Vec<Element>,
}

/// Feeds the input in pieces, and returns the elements that the broker writes.
pub(super) fn converse(input: &[u8], piece_bytes: usize) -> Vec<Element> {
    let mut server = Server {
        framer: Framer::default(),
        decoder: Decoder::default(),
        negotiation: Negotiation::new("default", false, || 7),
        account: None,
        xml: Xml::default(),
        written: Vec::new(),
    };
    let end = input.chunks(piece_bytes).try_for_each(|it| server.feed(it));
    server.negotiation.open(&mut server.xml);
    if let Err(End::Error(error)) = end {
        reply::stream_error(&mut server.xml, &error);
    }
    server.end_stream();
    server.written
}

impl Server {
    fn feed(&mut self, piece: &[u8]) -> Result<(), End> {
        self.framer.buffer.extend_from_slice(piece);
        while let Some(frame) = self.framer.next(STANZA_BYTES_MAX)? {
            match (self.decoder.decode(&frame)?, &self.account) {
                (event, None) => self.negotiate(event)?,
                (Event::Element(stanza), Some(account)) => answer(stanza, account, &mut self.xml)?,
                (_, Some(_)) => return Err(End::Closed),
            }
        }
        assert!(self.framer.buffer.len() <= STANZA_BYTES_MAX);
        Ok(())
    }

    fn negotiate(&mut self, event: Event) -> Result<(), End> {
        match self.negotiation.on_event(event, &mut self.xml)? {
            Step::Read => {}
            Step::StartTls => panic!("STARTTLS was not offered"),
            Step::LogIn(given) => {
                let verified = (given.password == "secret").then_some(given.user.as_str());
                let verified = verified.ok_or(&LoginError::Denied);
                if self.negotiation.on_login(&given, verified, &mut self.xml)? {
                    self.framer.restart();
                    self.end_stream();
                }
            }
            Step::Bind(account, request) => {
                assert!(self.written.iter().any(|it| it.is(ns::SASL, "success")));
                self.xml.append(&negotiation::bound(&request, &account));
                self.account = Some(account);
            }
        }
        Ok(())
    }

    fn end_stream(&mut self) {
        let xml = std::mem::take(&mut self.xml);
        let elements = parse(xml.as_bytes()).expect("the output is well-formed");
        self.written.extend(elements);
    }
}

fn answer(stanza: Element, account: &Account, xml: &mut Xml) -> Result<(), StreamError> {
    match request::interpret(stanza, account)? {
        (_, Request::Answer(answer)) => xml.append(&answer),
        (envelope, Request::Join(occupant, _)) => {
            assert_one_topic(&occupant.topic);
            xml.append(&reply::occupancy(
                &envelope,
                &account.full,
                Occupancy::Present,
            ));
        }
        (envelope, Request::Publish(publication)) => {
            assert_one_topic(&publication.topic);
            let message = mapping::to_broker(&envelope, publication, account, "/topic/replies");
            let from = Value::from(account.full.as_str());
            assert_eq!(message.property("XMPPFrom"), Some(&from));
            let text = message.as_text().expect("it is a text");
            xml.open("message", &[("id", &envelope.id)]).text(text);
            xml.close("message");
        }
        _ => {}
    }
    Ok(())
}

fn assert_one_topic(name: &Name) {
    let topic = Address {
        kind: DestinationKind::Topic,
        name: name.as_str(),
    };
    assert!(!topic.is_wild());
    assert_eq!(Address::parse_all(&name.topic(), 1024), Ok(vec![topic]));
}

/// Whatever a producer puts in a message, the client reads one stanza with the same text.
fn delivery_stays_text(text: &str) {
    let field = &text[..text.floor_char_boundary(1_000)];
    let header = Header {
        from: field.to_owned(),
        id: field.to_owned(),
        language: field.to_owned(),
        kind: field.to_owned(),
        reply_to: format!("/topic/{field}"),
    };
    let account = Account::new(Name::parse("ann").expect("it is valid"), "example", "r");
    let mut xml = Xml::default();
    header.open(xml.markup(HEADER), &Source::Direct, &account);
    xml.open("body", &[]).text(text).close("body");
    let stanzas = parse(xml.close("message").as_bytes()).expect("the output is well-formed");
    let [stanza] = &stanzas[..] else {
        panic!("the text has left its stanza");
    };
    let cleaned = |text: &str| text.replace(|it| !is_xml_char(it), "\u{fffd}");
    assert_eq!(stanza.children[0].text, cleaned(text));
    assert_eq!(stanza.attribute("id").unwrap_or(""), cleaned(field));
}

/// The children of a stream's element.
pub(super) fn parse(stream: &[u8]) -> Result<Vec<Element>, StreamError> {
    let (mut framer, mut decoder) = (Framer::default(), Decoder::default());
    framer.buffer.extend_from_slice(stream);
    let mut elements = Vec::new();
    while let Some(frame) = framer.next(usize::MAX)? {
        if let Event::Element(element) = decoder.decode(&frame)? {
            elements.push(element);
        }
    }
    if framer.has_input() {
        return Err(StreamError::malformed("the last element is incomplete"));
    }
    Ok(elements)
}
