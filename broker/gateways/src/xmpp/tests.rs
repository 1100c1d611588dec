//! Tests of the parts that do no I/O.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::decoder::{ATTRIBUTE_BYTES_MAX, ATTRIBUTES_MAX, Element, NODES_MAX};
use super::framer::DEPTH_MAX;
use super::fuzz::{AUTH, BIND, HEADER, converse, parse, xmpp_stream};
use super::jid::{Account, Jid, Name};
use super::mapping::{Header, Source};
use super::xml::{Xml, ns};

const CASES: u64 = 400;

fn for_seeds(test: impl Fn(&mut StdRng)) {
    (0..CASES).for_each(|seed| test(&mut StdRng::seed_from_u64(seed)));
}

fn text(random: &mut StdRng, pieces: &[&'static str], count_max: usize) -> String {
    let count = random.random_range(0..=count_max);
    (0..count)
        .map(|_| *pieces.choose(random).unwrap())
        .collect()
}

/// The broker's answers to the stanzas of a bound client.
fn answers(stanzas: &str) -> Vec<Element> {
    let input = [HEADER, AUTH, HEADER, BIND, stanzas].concat();
    converse(input.as_bytes(), usize::MAX).split_off(4)
}

/// The condition of an error or a failure, the type of another stanza, or else the element's name.
fn outcome(element: &Element) -> &str {
    let error = element.child(ns::CLIENT, "error");
    match error.or(["error", "failure"]
        .contains(&&*element.name)
        .then_some(element))
    {
        Some(error) => &error.children[0].name,
        None => element.attribute("type").unwrap_or(&element.name),
    }
}

fn outcomes(elements: &[Element]) -> String {
    elements.iter().map(outcome).collect::<Vec<_>>().join(" ")
}

fn auth(plain: &str) -> String {
    AUTH.replace("AGFubgBzZWNyZXQ=", &STANDARD.encode(plain))
}

#[test]
fn the_corpus_passes() {
    replicamq_fuzzing::replay("xmpp_stream", xmpp_stream);
}

#[test]
fn random_markup_keeps_the_fuzzed_properties() {
    let pieces = "<message to='a@b' id='&lt;&#9;'><body>|</body></message>|<message><body>x</body></message>|\
        <iq type='get' id='1'>|</iq>|<ping xmlns='urn:xmpp:ping'/>|<presence to='a.*@b/c'/>|<presence to='a@b/c'/>|\
        <![CDATA[|]]>|]|<!--|<?xml?>|&amp;|&#0;|&x;|&|'|\"|<|>|/>|<a>|</a>|\r\n| |é|\u{1}|</stream:stream>";
    let pieces: Vec<_> = pieces.split('|').chain([HEADER, AUTH, BIND]).collect();
    for_seeds(|random| {
        let (start, end) = (*pieces[..8].choose(random).unwrap(), pieces[1]);
        xmpp_stream(format!("{start}{}{end}", text(random, &pieces, 5)).as_bytes());
    });
}

#[test]
fn a_damaged_conversation_keeps_the_fuzzed_properties() {
    let stanza = "<message to='a@b/c' xml:lang='de'><body>&#xe9;<![CDATA[<]]></body></message>";
    let valid = ["<?xml version='1.0'?> ", HEADER, AUTH, HEADER, BIND, stanza].concat();
    for_seeds(|random| {
        let mut input = valid.clone().into_bytes();
        let at = random.random_range(0..input.len());
        input[at] = *b"<>/'&:! \0\xff".choose(random).unwrap();
        xmpp_stream(&input);
    });
}

#[test]
fn a_body_is_the_same_however_it_is_written_and_split() {
    let forms = [
        ("a", "a"),
        ("😀", "😀"),
        ("&#x1F600;", "😀"),
        ("&lt;&amp;&apos;", "<&'"),
        ("<![CDATA[</body>&x;]]]>", "</body>&x;]"),
        ("\r\n", "\n"),
        ("&#13;", "\r"),
        ("'>", "'>"),
        ("<b c='/>'>skipped</b>", ""),
    ];
    for_seeds(|random| {
        let (xml, text): (String, String) = (0..6).map(|_| *forms.choose(random).unwrap()).unzip();
        let stanza = format!("<message><body>{xml}</body><body>second</body></message>");
        let input = [HEADER, AUTH, "\n", HEADER, BIND, " ", &stanza].concat();
        let written = converse(input.as_bytes(), random.random_range(1..20));
        assert_eq!(written[4].text, text);
    });
}

#[test]
fn namespaces_count_and_prefixes_do_not() {
    let header = "<s:stream xmlns:s='http://etherx.jabber.org/streams' xmlns='jabber:client' \
        xmlns:p='urn:xmpp&#58;ping' version='1.0'>";
    let stanzas = "<c:iq xmlns:c='jabber:client' type='get' id='1'><p:ping/></c:iq>\
        <iq type='get' id='2'><ping/></iq>\
        <iq type='get' id='3' xmlns:p='other'><p:ping/></iq>\
        <iq type='get' id='4'><p:ping/></iq>\
        <message><body xmlns='other'>ignored</body></message>\
        <c:message/>";
    let input = [header, AUTH, header, BIND, stanzas].concat();
    assert_eq!(
        outcomes(&converse(input.as_bytes(), 9)[4..]),
        "result service-unavailable service-unavailable result bad-namespace-prefix"
    );
}

#[test]
fn invalid_xml_ends_the_stream() {
    for (input, condition) in [
        ("<!-- c -->", "restricted-xml"),
        ("<message><!-- c --></message>", "restricted-xml"),
        ("<?xml version='1.0'?>", "restricted-xml"),
        ("<message><body>&nbsp;</body></message>", "restricted-xml"),
        ("<message id='&nbsp;'/>", "not-well-formed"),
        ("<message id='&#1;'/>", "not-well-formed"),
        ("<message id='<'/>", "not-well-formed"),
        ("<message id='1' id='2'/>", "not-well-formed"),
        ("<message><body>&#1;</body></message>", "not-well-formed"),
        ("<message>\u{1}</message>", "not-well-formed"),
        ("<message><a></b></message>", "not-well-formed"),
        ("<message><1/></message>", "not-well-formed"),
        ("</message>", "not-well-formed"),
        ("text", "not-well-formed"),
        ("<message x:id='1'/>", "bad-namespace-prefix"),
        ("<message xmlns='other'/>", "unsupported-stanza-type"),
        (AUTH, "unsupported-stanza-type"),
    ] {
        assert_eq!(outcomes(&answers(input)), condition, "{input}");
    }
}

#[test]
fn an_invalid_header_gets_a_header_and_an_error() {
    for (input, condition) in [
        (format!("<!DOCTYPE a>{HEADER}"), "restricted-xml"),
        (format!("<?xml-stylesheet?>{HEADER}"), "restricted-xml"),
        (
            format!("<?xml version='1.0' encoding='latin1'?>{HEADER}"),
            "unsupported-encoding",
        ),
        (
            HEADER.replace("jabber:client", "jabber:server"),
            "invalid-namespace",
        ),
        (HEADER.replace("etherx", "other"), "invalid-namespace"),
        (HEADER.replace("version='1.0'", ""), "unsupported-version"),
        (HEADER.replace("example", "ann@example"), "host-unknown"),
        ("GET / HTTP/1.1".to_owned(), "not-well-formed"),
    ] {
        assert_eq!(
            outcomes(&converse(input.as_bytes(), 3)),
            condition,
            "{input}"
        );
    }
}

#[test]
fn each_limit_allows_its_value_and_no_more() {
    let nested = |depth| "<a>".repeat(depth) + &"</a>".repeat(depth);
    let nodes = |count: usize| format!("<a>{}</a>", "<b/>".repeat(count - 1));
    let attributes = |count| {
        let list: Vec<_> = (0..count).map(|it| format!("a{it}=''")).collect();
        format!("<a {}/>", list.join(" "))
    };
    let long = |bytes: usize| format!("<a b='{}'/>", "c".repeat(bytes - 1));
    let cases: [(&dyn Fn(usize) -> String, usize); 4] = [
        (&nested, DEPTH_MAX),
        (&nodes, NODES_MAX),
        (&attributes, ATTRIBUTES_MAX),
        (&long, ATTRIBUTE_BYTES_MAX),
    ];
    for (stanza, limit) in cases {
        let parsed = |size| parse(format!("{HEADER}{}", stanza(size)).as_bytes());
        assert_eq!(parsed(limit).unwrap().len(), 1);
        assert_eq!(parsed(limit + 1).unwrap_err().condition, "policy-violation");
    }
    let sized =
        |bytes: usize| format!("<message><body>{}</body></message>", "x".repeat(bytes - 32));
    let keep_alives = " ".repeat(5_000);
    let input = [&*keep_alives, &sized(1_024), &sized(1_025)].concat();
    assert_eq!(outcomes(&answers(&input)), "message policy-violation");
}

#[test]
fn nothing_is_served_before_the_login_and_the_binding() {
    let message = "<message><body>x</body></message>";
    for (input, expected) in [
        ([HEADER, BIND].concat(), "features not-authorized"),
        ([HEADER, message].concat(), "features not-authorized"),
        (
            [HEADER, AUTH, HEADER, message].concat(),
            "features success features not-authorized",
        ),
        (
            [HEADER, AUTH, BIND].concat(),
            "features success invalid-namespace",
        ),
    ] {
        assert_eq!(outcomes(&converse(input.as_bytes(), 5)), expected);
    }
}

#[test]
fn sasl_names_each_failure_and_allows_three() {
    let response = AUTH.replace("auth", "response");
    let abort = format!("<abort xmlns='{}'/>", ns::SASL);
    let wrong = auth("\0ann\0wrong");
    for (input, expected) in [
        (auth("ann@example\0ann\0secret"), "success"),
        (auth("") + &response, "challenge success"),
        (
            auth("") + &abort + &response,
            "challenge aborted not-authorized",
        ),
        (auth("bob\0ann\0secret"), "invalid-authzid"),
        (auth("\0a.*\0secret"), "not-authorized"),
        (auth("ann\0secret"), "malformed-request"),
        (AUTH.replace("AGFu", "!"), "incorrect-encoding"),
        (AUTH.replace("PLAIN", "EXTERNAL"), "invalid-mechanism"),
        (
            wrong.repeat(2) + AUTH,
            "not-authorized not-authorized success",
        ),
        (
            wrong.repeat(3) + AUTH,
            "not-authorized not-authorized not-authorized policy-violation",
        ),
    ] {
        let written = converse(format!("{HEADER}{input}").as_bytes(), 5);
        assert_eq!(outcomes(&written[1..]), expected, "{input}");
    }
}

#[test]
fn requests_get_their_result_or_the_standard_error() {
    let iq = |attributes: &str, name: &str, namespace: &str| {
        format!("<iq id='1' {attributes}><{name} xmlns='{namespace}'/></iq>")
    };
    for (input, expected) in [
        (iq("type='get' to='example'", "ping", ns::PING), "result"),
        (iq("type='set'", "session", ns::SESSION), "result"),
        (iq("type='get'", "query", ns::ROSTER), "result"),
        (iq("type='get' to='a@b'", "query", ns::DISCO_INFO), "result"),
        (
            iq("type='get'", "query node='n'", ns::DISCO_ITEMS),
            "item-not-found",
        ),
        (iq("type='set'", "query", ns::ROSTER), "service-unavailable"),
        (
            iq("type='get' to='bob@b'", "query", ns::ROSTER),
            "service-unavailable",
        ),
        (
            iq("type='get'", "query", "jabber:iq:version"),
            "service-unavailable",
        ),
        (iq("type='result'", "query", "jabber:iq:version"), ""),
        (iq("", "ping", ns::PING), "bad-request"),
        ("<iq type='get' id='1'/>".to_owned(), "bad-request"),
        (BIND.to_owned(), "not-allowed"),
        ("<message type='error'><body/></message>".to_owned(), ""),
        ("<message to='a@b'><active/></message>".to_owned(), ""),
        (
            "<message to='example'><body/></message>".to_owned(),
            "service-unavailable",
        ),
        (
            "<message type='groupchat'><subject/></message>".to_owned(),
            "forbidden",
        ),
        (
            "<presence to='a@b' type='subscribe'/>".to_owned(),
            "service-unavailable",
        ),
        (
            format!("<presence to='a@b'><x xmlns='{}'/></presence>", ns::MUC),
            "jid-malformed",
        ),
    ] {
        assert_eq!(outcomes(&answers(&input)), expected, "{input}");
    }
}

#[test]
fn a_name_is_exactly_one_topic() {
    for name in ["orders", "Orders.eu-1", "a*b", "größe"] {
        let jid = Jid::parse(&format!("{name}@example/a@b/c")).unwrap();
        assert_eq!(jid.local.unwrap().topic(), format!("/topic/{name}"));
    }
    let long = "a".repeat(1_024);
    for name in [
        "", "*", "a.*", "a.>", "a,b", "a?x=1", "queue:a", "a b", "a\n", &long,
    ] {
        assert!(Jid::parse(&format!("{name}@example")).is_err(), "{name}");
    }
    for_seeds(|random| {
        let written = text(random, &["a", "a", "@", "/", ".", "*", ","], 7);
        assert!(
            Jid::parse(&written)
                .into_iter()
                .all(|it| it.to_string() == written)
        );
    });
}

#[test]
fn the_sender_of_a_delivery_follows_from_its_header() {
    let account = Account::new(Name::parse("ann").unwrap(), "example", "r");
    let room = Source::Room(Jid::parse("news@rooms/nick").unwrap());
    for (source, from, reply_to, expected) in [
        (&room, "bob@bank/phone", "", "groupchat news@rooms/bob"),
        (&room, "", "/topic/desk", "groupchat news@rooms"),
        (
            &Source::Direct,
            "bob@bank/phone",
            "/topic/desk",
            "chat bob@example/phone",
        ),
        (
            &Source::Direct,
            "not a JID",
            "/topic/desk",
            "chat desk@example",
        ),
        (&Source::Direct, "", "/queue/desk", "chat example"),
    ] {
        let header = Header {
            from: from.to_owned(),
            reply_to: reply_to.to_owned(),
            kind: "error".to_owned(),
            ..Header::default()
        };
        let mut xml = Xml::default();
        header.open(xml.markup(HEADER), source, &account);
        let stanza = parse(xml.close("message").as_bytes()).unwrap().remove(0);
        let shown = ["type", "from"].map(|it| stanza.attribute(it).unwrap());
        assert_eq!(shown.join(" "), expected);
    }
}
