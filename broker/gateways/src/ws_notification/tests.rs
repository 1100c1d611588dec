//! Tests of the modules without I/O.

use std::fmt::Write;
use std::ops::Range;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use replicamq::gateway::Login;

use super::fault::{Code, Fault, Kind};
use super::fuzz::ws_notification;
use super::notification::{self, Holder, Stamp};
use super::record::{Consumer, Id, Owner, Record, Resource, Subscription};
use super::request::{self, Request};
use super::soap::{self, END, Exchange, Version, WSA, WSNT};
use super::topic::{self, Topic};
use super::{time, wsdl, xml};

/// 2024-01-31T00:00:00Z
const NOW_MS: u64 = 1_706_659_200_000;
const DAY_MS: u64 = 86_400_000;

const NOTIFY: &str = r#"<wsnt:Notify xmlns="urn:d" xmlns:t="urn:t"><wsnt:NotificationMessage xmlns:u="urn:u">
<wsnt:Topic> t:a&#46;b </wsnt:Topic><wsnt:Message><p type="u:x">1 &lt; 2</p></wsnt:Message>
</wsnt:NotificationMessage></wsnt:Notify>"#;

const SUBSCRIBE: &str = r#"<wsnt:Subscribe><wsnt:ConsumerReference><wsa:Address>http://a/b</wsa:Address>
<wsa:ReferenceParameters xmlns:wsa0="urn:k"><wsa0:Key>7</wsa0:Key></wsa:ReferenceParameters></wsnt:ConsumerReference>
<wsnt:Filter><wsnt:TopicExpression xmlns:t="urn:t">t:a</wsnt:TopicExpression></wsnt:Filter>
<wsnt:InitialTerminationTime>PT1S</wsnt:InitialTerminationTime></wsnt:Subscribe>"#;

fn envelope(headers: &str, body: &str) -> String {
    Version::V12.begin(headers) + body + END
}

fn read(text: &str) -> Result<Request, Fault> {
    let read = request::read(text, None, &mut Exchange::new(Version::V11), NOW_MS);
    read.map(|(_, request)| request)
}

fn topic(name: &str, namespace: &str) -> Topic {
    let (name, namespace) = (name.to_owned(), namespace.to_owned());
    Topic { name, namespace }
}

#[test]
fn the_corpus_passes() {
    replicamq_fuzzing::replay("ws_notification", ws_notification);
}

const PIECES: [&str; 32] = [
    "<a>",
    "</a>",
    "<a/>",
    "<q:a/>",
    " xmlns:q='urn:q'",
    " xmlns=''",
    " xmlns:wsnt='urn:w'",
    " b='\"'",
    "<!--",
    "-->",
    "<![CDATA[",
    "]]>",
    "&amp;",
    "&#0;",
    "&e;",
    "&",
    "\0",
    "\u{feff}",
    "<?p?>",
    "<!DOCTYPE a>",
    "é",
    "\r",
    "<",
    ">",
    "/",
    " ",
    ":",
    "\"",
    ",",
    "*",
    "</wsnt:Message>",
    "<wsnt:Topic>b</wsnt:Topic>",
];

#[test]
fn mutated_documents_keep_the_properties() {
    let notify = NOTIFY.replacen(' ', &format!(r#" xmlns:wsnt="{WSNT}" "#), 1);
    let headers = r#"<wsa:MessageID>1</wsa:MessageID><h xmlns="urn:h" s:mustUnderstand="0"/>"#;
    let documents = [
        envelope(headers, NOTIFY),
        envelope("", SUBSCRIBE),
        notify,
        "<a></a>".to_owned(),
        String::new(),
    ];
    for seed in 0..4_000 {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut text = documents.choose(random).unwrap().clone();
        for _ in 0..random.random_range(0..3) {
            // Half of the changes are at the end of a tag, where more of them are well-formed.
            let mut at = text.floor_char_boundary(random.random_range(0..=text.len()));
            if let Some(end) = text[at..].find('>').filter(|_| random.random()) {
                at += end + random.random_range(0..2);
            }
            let end = text.floor_char_boundary(at + [0, 0, 1, 9].choose(random).unwrap());
            text.replace_range(at..end, PIECES.choose(random).unwrap());
        }
        ws_notification(text.as_bytes());
    }
}

#[test]
fn any_text_survives_escaping() {
    for seed in 0..2_000 {
        let random = &mut StdRng::seed_from_u64(seed);
        let text: String = (0..6).map(|_| *PIECES.choose(random).unwrap()).collect();
        let document = format!("<a>{}</a>", replicamq_core::xml::Escaped::content(&text));
        let expected = text.trim_ascii().replace('\0', "\u{fffd}");
        assert_eq!(xml::parse(&document).unwrap().text(), Some(expected));
    }
}

#[test]
fn xml_that_a_receiver_would_reject_is_rejected() {
    let repeated = |pattern: &str, count| {
        (0..count).fold(String::new(), |mut text, number: usize| {
            write!(text, "{}", pattern.replace('#', &number.to_string())).unwrap();
            text
        })
    };
    let beyond_limits = [
        repeated("<a>", 201) + &repeated("</a>", 201),
        format!("<a{}/>", repeated(" b#=''", 1_001)),
        format!("<a{}/>", repeated(" xmlns:p#='u'", 501)),
        format!("<a xmlns='{}'/>", "u".repeat(33_000)),
    ];
    let malformed = [
        "",
        "<a>",
        "<a></b>",
        "<a/><a/>",
        "<a/>b",
        "&amp;<a/>",
        "<1/>",
        "<a:b:c xmlns:a='u'/>",
        "<p:a/>",
        "<a p:b=''/>",
        "<a b='' b=''/>",
        "<a b=''c=''/>",
        "<a b/>",
        "<a b=c/>",
        "<a b='<'/>",
        "<a b='&'/>",
        "<a b='&#1;'/>",
        "<a>&e;</a>",
        "<a>&#0;</a>",
        "<a>&</a>",
        "<a>]]></a>",
        "<a>\u{1}</a>",
        "<a><!-- -- --></a>",
        "<a><?p?></a>",
        "<!DOCTYPE a><a/>",
        " <?xml version='1.0'?><a/>",
        "<a xmlns:p=''/>",
        "<a xmlns:xml='u'/>",
        "<a xmlns='a b'/>",
        "<xmlns:a/>",
        "<a xmlns:p='u' xmlns:q='u' p:b='' q:b=''/>",
        "<a><b xmlns:p='u'/><p:c/></a>",
    ];
    for text in malformed
        .into_iter()
        .chain(beyond_limits.iter().map(String::as_str))
    {
        assert!(xml::parse(text).is_err(), "{text}");
    }
    let text = "<?xml version='1.0'?>\n<!--c--><é xml:lang='e>n' b = \"'&#x20;\" ><![CDATA[<]]>&#xe9;<!---->\r\n&quot;</é >\n";
    let root = xml::parse(text).unwrap();
    assert_eq!(root.text().unwrap(), "<é\n\"");
    assert_eq!(root.attribute("", "b").unwrap(), "'");
}

/// Large elements are found by their recorded end tags, and small or deep ones by parsing.
#[test]
fn children_are_found_at_any_size_and_depth() {
    /// Appends an element, and the positions of it and its descendants in the order of their ends.
    fn generate(random: &mut StdRng, depth: usize, text: &mut String, all: &mut Vec<Range<usize>>) {
        let fillers = ["", "\u{feff}é", "<!--<a>-->", "<![CDATA[</a>]]>", "&lt;"];
        let start = text.len();
        text.push_str("<a b='>'>");
        for _ in 0..random.random_range(0..=depth.min(3)) {
            text.push_str(
                &fillers
                    .choose(random)
                    .unwrap()
                    .repeat(random.random_range(0..20)),
            );
            generate(random, depth - 1, text, all);
        }
        text.push_str("</a >");
        all.push(start..text.len());
    }
    fn visit(element: &xml::Element<'_>, all: &mut Vec<Range<usize>>) {
        element.children().for_each(|child| visit(&child, all));
        all.push(element.range());
    }
    for seed in 0..50 {
        let (mut text, mut written, mut found) = (" ".to_owned(), Vec::new(), Vec::new());
        generate(&mut StdRng::seed_from_u64(seed), 9, &mut text, &mut written);
        visit(&xml::parse(&text).unwrap(), &mut found);
        assert_eq!(found, written, "seed {seed}");
    }
}

#[test]
fn declarations_in_scope_reach_a_pull_point() {
    let text = envelope("", NOTIFY);
    let Ok(Request::Notify(notify)) = read(&text) else {
        panic!("{:?}", read(&text));
    };
    let (name, range) = notify.items[0].clone();
    assert_eq!(name, "t:a.b");
    let stored = notify.wrapper.around(&text[range]);
    let stamp = Stamp::new("http://a/s", &topic("t:a.b", "urn:other"));
    let relayed = notification::for_subscription(stored.as_bytes(), &stamp);
    let mut pulled = String::new();
    notification::append_pulled(
        &mut pulled,
        relayed.wrapper.around(&relayed.items[0]).as_bytes(),
    );
    let root = xml::parse(&pulled).unwrap();
    let payload = root
        .child(WSNT, "Message")
        .unwrap()
        .children()
        .next()
        .unwrap();
    assert_eq!(payload.source, r#"<p type="u:x">1 &lt; 2</p>"#);
    assert_eq!(
        ["", "t", "u"].map(|it| payload.resolve(it).unwrap()),
        ["urn:d", "urn:t", "urn:u"]
    );
    let reference = root.child(WSNT, "SubscriptionReference").unwrap();
    assert_eq!(
        reference.child(WSA, "Address").unwrap().text().unwrap(),
        "http://a/s"
    );
}

#[test]
fn a_notification_names_the_topic_of_its_subscription() {
    let published = NOTIFY.replacen(' ', &format!(r#" xmlns:wsnt="{WSNT}" "#), 1);
    for own in [
        topic("b", ""),
        topic("wsnt:b", "urn:b"),
        topic("b", "urn:b"),
    ] {
        let converted = notification::for_subscription(published.as_bytes(), &Stamp::new("", &own));
        let text = converted.wrapper.around(&converted.items[0]);
        let holder = Holder::all(&xml::parse(&text).unwrap())
            .next()
            .unwrap()
            .unwrap();
        assert_eq!(Topic::read(&holder.topic.unwrap()), Ok(own));
    }
}

#[test]
fn a_topic_name_is_one_topic() {
    for name in ["a", "a.b", "t:a", "a/b", "é", "1"] {
        assert!(topic::is_valid(name), "{name}");
    }
    for name in [
        "",
        "a,b",
        "a,queue://b",
        "*",
        "a.>",
        "a b",
        "a|b",
        "a//.",
        "a\u{7f}",
        &"a".repeat(1_025),
    ] {
        assert!(!topic::is_valid(name), "{name}");
    }
}

#[test]
fn reference_parameters_become_marked_headers() {
    let Ok(Request::Subscribe(subscribe)) = read(&envelope("", SUBSCRIBE)) else {
        panic!("it is a Subscribe request");
    };
    assert_eq!(
        (subscribe.topic, subscribe.ends_ms),
        (topic("t:a", "urn:t"), Some(NOW_MS + 1_000))
    );
    let block = xml::parse(&subscribe.headers).unwrap();
    assert!(block.is("urn:k", "Key") && block.has_flag(WSA, "IsReferenceParameter"));
    let forged = SUBSCRIBE.replace("wsa0:Key", "wsa:Action");
    assert_eq!(
        read(&envelope("", &forged)).unwrap_err().kind,
        Some(Kind::SubscribeCreationFailed)
    );
}

#[test]
fn only_mandatory_headers_for_the_broker_must_be_understood() {
    let code = |header: &str| {
        read(&envelope(header, "<wsnt:Unsubscribe/>"))
            .err()
            .map(|it| it.code)
    };
    assert!(matches!(
        code("<h s:mustUnderstand='true'/>"),
        Some(Code::MustUnderstand(_))
    ));
    assert_eq!(
        code("<h s:mustUnderstand='1' s:role='urn:other'/><h mustUnderstand='1'/>"),
        None
    );
    assert_eq!(code("<wsa:To s:mustUnderstand='1'/>"), None);
    assert_eq!(
        code("<wsa:ReplyTo><wsa:Address>http://a/</wsa:Address></wsa:ReplyTo>"),
        Some(Code::Sender)
    );
}

#[test]
fn times_are_absolute_or_relative() {
    for (text, expected) in [
        ("PT1.5S", Some(NOW_MS + 1_500)),
        ("P1M", Some(NOW_MS + 29 * DAY_MS)),
        ("P0Y0M1DT0H0M0.000S", Some(NOW_MS + DAY_MS)),
        ("2024-01-31T01:00:00+01:00", Some(NOW_MS)),
        ("2024-01-31T00:00:00.25", Some(NOW_MS + 250)),
        ("-PT1S", None),
        ("P", None),
        ("P19000Y", None),
        ("1h", None),
        ("2024-01-31", None),
        ("1969-01-31T00:00:00Z", None),
    ] {
        assert_eq!(time::parse(text, NOW_MS), expected, "{text}");
    }
    assert_eq!(time::date_time(NOW_MS), "2024-01-31T00:00:00.000Z");
}

#[test]
fn requests_are_decoded_by_mark_charset_or_declaration() {
    let declared = b"<?xml version='1.0' encoding='ISO-8859-1'?>\xe9";
    assert!(
        soap::decode(declared.to_vec(), None)
            .unwrap()
            .ends_with('é')
    );
    assert!(soap::decode(declared.to_vec(), Some("UTF-8")).is_err());
    assert!(soap::decode(b"a".to_vec(), Some("ebcdic")).is_err());
    for (bytes, label, text) in [
        (&b"\x80"[..], "windows-1252", "€"),
        (b"\x80", "ISO-8859-1", "\u{80}"),
        (b"\x93\xfa", "Shift_JIS", "日"),
        (b"\0\xe9", "UTF-16", "é"),
        (b"\xe9\0", "UTF-16LE", "é"),
    ] {
        assert_eq!(soap::decode(bytes.to_vec(), Some(label)).unwrap(), text);
    }
    for bytes in [
        &b"\xff\xfe\xe9\0"[..],
        b"\xfe\xff\0\xe9",
        b"\xef\xbb\xbf\xc3\xa9",
    ] {
        assert_eq!(
            soap::decode(bytes.to_vec(), Some("iso-8859-1")).unwrap(),
            "é"
        );
    }
}

/// These texts are in users' stores, so every later release must read them.
#[test]
fn records_of_version_1_are_read_and_written() {
    let id = "0123456789abcdef0123456789abcdef";
    let owner = |login| Owner {
        user: "o'neil".to_owned(),
        login,
    };
    let subscription = |login, consumer| Subscription {
        owner: owner(login),
        topic: topic("t:a", "urn:t"),
        consumer,
        origin: "http://a:1".to_owned(),
        ends_ms: Some(5),
        paused: true,
    };
    let push = Consumer::Push {
        url: "http://b/c".to_owned(),
        soap: Version::V12,
        headers: "<h/>".to_owned(),
    };
    let pull = Consumer::PullPoint(Id::parse(id).unwrap());
    let fixtures = [
        (
            r#"FALSE AND v1 = '{"pull_point":{"user":"o\u0027neil","login":"none"}}'"#,
            Record::PullPoint(owner(None)),
        ),
        (
            r#"FALSE AND v1 = '{"pull_point":{"user":"o\u0027neil","login":{"certificate":"CN=a"}}}'"#,
            Record::PullPoint(owner(Some(Login::Certificate("CN=a".to_owned())))),
        ),
        (
            r#"FALSE AND v1 = '{"subscription":{"owner":{"user":"o\u0027neil","login":{"password":"O"}},"topic":{"name":"t:a","namespace":"urn:t"},"consumer":{"push":{"url":"http://b/c","soap":"1.2","headers":"<h/>"}},"origin":"http://a:1","ends_ms":5,"paused":true}}'"#,
            Record::Subscription(subscription(Some(Login::Password("O".to_owned())), push)),
        ),
        (
            r#"FALSE AND v1 = '{"subscription":{"owner":{"user":"o\u0027neil","login":"anonymous"},"topic":{"name":"t:a","namespace":"urn:t"},"consumer":{"pull_point":"0123456789abcdef0123456789abcdef"},"origin":"http://a:1","ends_ms":5,"paused":true}}'"#,
            Record::Subscription(subscription(Some(Login::Anonymous), pull)),
        ),
    ];
    for (text, record) in fixtures {
        assert_eq!(record.to_selector().unwrap(), text);
        assert_eq!(Record::from_selector(text), Some(record));
        assert_eq!(Record::from_selector(&text.replace("v1", "v2")), None);
    }
    assert_eq!(
        Resource::parse(&format!("subscriptions/{id}")),
        Id::parse(id).map(Resource::Subscription)
    );
    assert_eq!(
        Resource::parse(&format!("pull-points/{id}")),
        Id::parse(id).map(Resource::PullPoint)
    );
}

#[test]
fn the_wsdl_refers_to_no_other_document() {
    let text = wsdl::document("http://a/\"");
    assert_eq!(xml::parse(&text).unwrap().local_name(), "definitions");
    assert!(!text.contains("schemaLocation") && !text.contains("wsdl:import"));
}
