//! Network connectors as users write them.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::table::{DOCUMENTED, SETTINGS, Table};
use super::*;
use crate::{Embedded, Loaded};

const B: &str = "[[network]]\nuri = 'static:(tcp://b:1)'\n";

fn load(text: &str) -> Result<Loaded, String> {
    let store = if text.contains("zk_address") {
        "directory = '/nonexistent'"
    } else {
        "store = 'memory'"
    };
    let embedded = Embedded {
        texts: vec![store.to_owned(), text.to_owned()],
        ..Embedded::default()
    };
    embedded.load().map_err(|refusal| refusal.to_string())
}

fn connector(settings: &str) -> NetworkConnector {
    let mut loaded = load(&format!("{B}{settings}")).unwrap();
    loaded.config.network.remove(0)
}

#[test]
fn uris_are_read_as_activemq_users_write_them() {
    let pair = "masterslave:(tcp://a:1,tcp://b:2)";
    for (written, normal) in [
        ("static:( tcp://a:1, b:2 ,)", "static:(tcp://a:1,tcp://b:2)"),
        ("<static://(nio://a:1/)>", "static:(tcp://a:1)"),
        ("Static:(TCP:// 0.0.0.0:1)", "static:(tcp://127.0.0.1:1)"),
        ("static:nio+ssl://[::]:1", "static:(ssl://[::1]:1)"),
        ("tcp://a:1,a:1,ssl://a:2", "static:(tcp://a:1,ssl://a:2)"),
        ("password-mq:1", "static:(tcp://password-mq:1)"),
        ("masterslave://(tcp://a:1,tcp:// b:2)", pair),
        ("failover:tcp://a:1,tcp://b:2", pair),
        ("static:failover:(a:1,b:2)?maxReconnectAttempts=0", pair),
        ("static:(failover:(a:1,b:2)?randomize=false)", pair),
        (
            "static:(failover:(a:1,b:2)?maxReconnectDelay=9,c:3?connectionTimeout=7)",
            "static:(masterslave:(tcp://a:1,tcp://b:2),tcp://c:3?connectionTimeout=7)?maxReconnectDelay=9",
        ),
        (
            "static:(a:1)?useExponentialBackOff=False&amp;initialReconnectDelay=5",
            "static:(tcp://a:1)?initialReconnectDelay=5&useExponentialBackOff=false",
        ),
        ("multicast://default?group=x", "multicast://x"),
        ("multicast://239.255.2.3:6155", "multicast://default"),
        (
            "multicast://239.1.2.3?backOffMultiplier=3&group=x",
            "multicast://239.1.2.3:6155?group=x&backOffMultiplier=3",
        ),
        ("zookeeper:///net/", "zookeeper:/net"),
        ("zookeeper://a, b:2/x/y", "zookeeper://a:2181,b:2/x/y"),
    ] {
        let uri = written.parse::<NetworkUri>();
        assert_eq!(uri.map(|uri| uri.to_string()).as_deref(), Ok(normal));
    }
}

#[test]
fn an_unusable_uri_is_refused_with_its_cause() {
    for (uri, cause) in [
        ("", "not a supported network URI"),
        ("dns://amq:61617/?transportType=ssl", "use static:("),
        ("k8s://default?podLabelKey=app", "use static:("),
        ("static:()", "has no address"),
        ("static:(tcp://a:1", "parentheses"),
        ("static:(a:1))", "parentheses"),
        ("static:(a:1)x=1", "options start with `?`"),
        ("static:(tcp://a)", "missing; use the form tcp://broker-b"),
        ("static:(tcp://a:1;tcp://b:1)", "commas between addresses"),
        ("static:(tcp://a:1，tcp://b:1)", "a full-width character"),
        ("static:(tcp://a:0)", "port 0"),
        ("static:(vm://localhost)", "unsupported scheme vm://"),
        ("static:(stomp://a:1)", "needs an OpenWire port"),
        ("static:(amqps://a:1)", "needs an OpenWire port"),
        ("static:(mqtt://a:1)", "needs an OpenWire port"),
        ("static:(ws://a:1)", "needs an OpenWire port"),
        ("static:(a:1?maxReconnectDelay=1)", "after any `)`"),
        ("static:(a:1)?maxReconectDelay=1", "`maxReconnectDelay`?"),
        ("static:(a:1)?initialReconnectDelay=0", "must be from 1"),
        ("static:(a:1)?duplex=true", "set `duplex` in the"),
        ("failover:(a:1)?randomize=true", "tried in order"),
        ("ssl://a:1?socket.verifyHostName=false", "always verified"),
        ("multicast://10.0.0.1", "IPv4 multicast address"),
        ("multicast://[ff02::1]:6155", "IPv4 multicast address"),
        ("multicast://default?group=a%b", "not a valid group name"),
        ("zookeeper://zk:2181", "no valid ZooKeeper path"),
    ] {
        let problem = uri.parse::<NetworkUri>().unwrap_err();
        assert!(problem.contains(cause), "{uri}: {problem}");
    }
}

#[test]
fn every_mutation_of_a_valid_input_is_refused_or_reads_back() {
    let valid = [
        "static:(failover:(tcp://a:1,ssl://[::1]:2)?maxReconnectDelay=9,c:3?connectionTimeout=7)",
        "masterslave:(a:1,b:2)?backOffMultiplier=1.25&minConnectTime=3",
        "multicast://239.1.2.3:7?group=x.y&timeToLive=2&interface=10.0.0.1",
        "multicast://g:7?networkInterface=eth0",
        "zookeeper://a:1,b/x/y",
        "default.ActiveMQ-4.alive.%localhost%tcp://a:1?x=y",
        "10.0.0.0/8",
        "*.example.com",
    ];
    let alphabet: Vec<char> = "(),?&=:/.[]%* \n0a9Zé".chars().collect();
    let mut rng = StdRng::seed_from_u64(27);
    for _ in 0..20_000 {
        let mut text: Vec<char> = valid.choose(&mut rng).unwrap().chars().collect();
        for _ in 0..rng.random_range(0..4) {
            let at = rng.random_range(0..=text.len());
            let end = text.len().min(at + rng.random_range(0..3));
            let inserted = alphabet.choose(&mut rng).filter(|_| rng.random());
            text.splice(at..end, inserted.copied());
        }
        crate::fuzz::network(String::from_iter(text).as_bytes());
    }
}

#[test]
fn announcements_have_the_format_of_activemq() {
    let decode = |text: &str| Announcement::decode(text.as_bytes(), "default");
    let seen = "default.ActiveMQ-4.alive.%localhost%tcp://localhost:61616";
    assert_eq!(decode(seen).unwrap().encode("default"), seen);
    let dead = decode("default.ActiveMQ-4.dead.%b%nio://B:1?wireFormat.x=1").unwrap();
    assert_eq!(dead.encode("g"), "g.ActiveMQ-4.dead.%localhost%tcp://b:1");
    for (from, to) in [
        ("default", "default2"),
        ("alive", "asleep"),
        ("%localhost%", ""),
        ("tcp", "stomp"),
        ("//localhost", "//0.0.0.0"),
        ("//localhost", "//a\nb"),
        ("//localhost", &format!("//{}", "a".repeat(254))),
    ] {
        assert_eq!(decode(&seen.replace(from, to)), None, "{to}");
    }
}

#[test]
fn a_block_admits_only_its_own_addresses() {
    for (entry, ip, expected) in [
        ("10.0.0.0/8", "10.255.0.1", true),
        ("10.0.0.0/9", "10.128.0.1", false),
        ("10.0.0.1", "10.0.0.0", false),
        ("10.0.0.1", "::ffff:10.0.0.1", true),
        ("0.0.0.0/0", "1.2.3.4", true),
        ("10.0.0.0/8", "a00::1", false),
        ("fd00::/8", "fd12::1", true),
    ] {
        let block: AllowedAddress = entry.parse().unwrap();
        assert_eq!(block.matches_ip(ip.parse().unwrap()), expected, "{ip}");
    }
    for wrong in ["10.0.0.0/33", "10.0.0", "10.*", "b:1", "tcp://b", "*"] {
        assert!(wrong.parse::<AllowedAddress>().is_err(), "{wrong}");
    }
}

#[test]
fn each_setting_reaches_its_option() {
    let settings = "name = 'n'\nduplex = 'true'\nnetwork_ttl = -1\nconsumer_ttl = '3'\ndynamic_only = true\nsync_durable_subs = true
        consumer_priority_base = -9\nconduit_network_queue_subscriptions = true
        prefetch = 7\ndecrease_network_consumer_priority = true\nconduit_subscriptions = false
        suppress_duplicate_queue_subscriptions = true\nstatic_bridge = true\nbridge_temp_destinations = false
        dynamically_included_destinations = 'queue://a.>, /topic/b'
        statically_included_destinations = ['topic://c']\nexcluded_destinations = ['/queue/d']";
    let expected = BridgeOptions {
        sync_durable_subscriptions: true,
        name: "n".to_owned(),
        duplex: true,
        message_ttl: None,
        consumer_ttl: Some(3),
        dynamic_only: true,
        prefetch: 7,
        decrease_consumer_priority: true,
        consumer_priority_base: -9,
        conduit_subscriptions: false,
        conduit_network_queue_subscriptions: true,
        suppress_duplicate_queue_subscriptions: true,
        static_bridge: true,
        temporary_destinations: false,
        included_destinations: vec!["queue://a.>".to_owned(), "topic://b".to_owned()],
        static_destinations: vec!["topic://c".to_owned()],
        excluded_destinations: vec!["queue://d".to_owned()],
    };
    assert_eq!(connector(settings).options, expected);
    let shown = load(&format!("{B}{settings}")).unwrap().to_toml();
    let again = load(&shown[shown.find("[[network]]").unwrap()..]).unwrap();
    assert_eq!(again.config.network, [connector(settings)]);
}

#[test]
fn the_reference_and_the_sample_show_every_default() {
    let documented = DOCUMENTED.iter().filter(|row| !row[1].is_empty());
    let documented = documented.map(|[name, default, ..]| format!("{name} = {default}"));
    let sample = include_str!("../../../../deploy/replicamq.toml");
    let (_, sample) = sample.split_once("#   [[network]]").unwrap();
    let sample = sample.replace("\n#   ", "\n");
    for setting in SETTINGS {
        assert!(sample.contains(&format!("{setting} = ")), "{setting}");
    }
    for text in [documented.collect::<Vec<_>>().join("\n"), sample] {
        let table: Table = toml::from_str(&text).unwrap();
        assert_eq!(table.options(), BridgeOptions::default());
    }
}

#[test]
fn an_invalid_setting_is_refused_with_its_line_and_a_hint() {
    for (settings, line, hint) in [
        ("networkTTL = 2", 3, "did you mean `network_ttl`?"),
        ("prefetchSize = 2", 3, "did you mean `prefetch`?"),
        ("userName = 'u'", 3, "did you mean `user`?"),
        ("dublex = true", 3, "did you mean `duplex`?"),
        ("tls_ca_file = 'x'", 3, "did you mean `tls_ca`?"),
        ("discoveryUri = 'x'", 3, "above the first [[network]]"),
        ("replayWhenNoConsumers = true", 3, "in a [[policy]] table"),
        ("message_ttl = 0", 3, "1 or more, or -1"),
        ("prefetch = 0", 3, "1 to 100000"),
        ("excluded_destinations = ['a']", 3, "\"queue://NAME\""),
        ("excluded_destinations = 'queue://>.a'", 3, "last segment"),
        ("name = ' '", 1, "1 to 128 bytes"),
        ("password = 'p'", 1, "but no user"),
        ("user = 'u'\npassword_file = '/nonexistent'", 1, "one line"),
        ("allowed_addresses = ['b']", 1, "only to discovered"),
        ("tls_ca = 'ca.pem'", 1, "no ssl:// address"),
        ("tls_key = 'key.pem'", 1, "set both"),
        ("[[network]]", 3, "has no uri"),
        (B, 3, "a different name"),
    ] {
        let refusal = load(&format!("{B}{settings}")).unwrap_err();
        let has_line = refusal.starts_with(&format!("TOML text:{line}: "));
        assert!(has_line && refusal.contains(hint), "{refusal}");
    }
}

#[test]
fn misplaced_names_and_discovery_uris_are_refused() {
    for (text, hint) in [
        ("[[networkConnector]]", "did you mean `network`?"),
        ("[network]\nuri = 'a:1'", "with two brackets"),
        ("duplex = true", "in a [[network]] table"),
        ("discovery_uri = 'multicast://g'", "openwire is none"),
        ("discovery_uri = 'static:(a:1)'", "use multicast://GROUP"),
        (
            "stomp = 'a:1?discoveryUri=multicast://g'",
            "only to OpenWire",
        ),
        ("[[network]]\nuri = 'zookeeper:/n'", "zk_address is not set"),
        (
            "zk_address = 'zk'\n[[network]]\nuri = 'zookeeper:/replicamq/nodes'",
            "inside the cluster's zk_path",
        ),
        (
            "[[policy]]\ntopic = 't'\nreplay_when_no_consumers = true",
            "applies to queues",
        ),
    ] {
        let refusal = load(text).unwrap_err();
        assert!(refusal.contains(hint), "{refusal}");
    }
}

#[test]
fn the_key_announces_the_first_openwire_port_and_the_option_its_own() {
    let text = "hostname = 'h'\nstomp = 'a:3'\ndiscovery_uri = 'multicast://one'
        openwire = '0.0.0.0:1,a:4,localhost:2?discoveryUri=multicast://default?group=two'";
    let loaded = load(text).unwrap();
    let ports = loaded.config.clients.iter();
    let announced: Vec<String> = ports
        .filter_map(|port| Some(format!("{} {}", port.url(), port.discovery.as_ref()?)))
        .collect();
    assert_eq!(
        announced,
        [
            "tcp://h:1 multicast://one",
            "tcp://localhost:2 multicast://two"
        ]
    );
    let is_about_loopback = |it: &String| it.starts_with("tcp://localhost:2 is announced");
    assert!(loaded.warnings.iter().any(is_about_loopback));
}

#[test]
fn a_password_is_never_shown() {
    let loaded = load(&format!("{B}user = 'u'\npassword = 'hunter2'")).unwrap();
    let mut texts = vec![loaded.to_toml(), format!("{loaded:?}")];
    for text in [
        "[[network]]\nuri = 'static:(tcp://u:hunter2@b:1)'",
        "[[network]]\nuri = 'static:(tcp://b:1?jms.password=hunter2)'",
        "[[network]]\npassword = hunter2",
        "network = [{ uri = 'x', password = 'hunter2' }]",
    ] {
        texts.push(load(text).unwrap_err());
    }
    assert!(texts[2].contains("must not contain credentials"));
    for text in texts {
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[test]
fn a_changed_password_file_needs_a_restart() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let config = |content: &str| {
        std::fs::write(&file, content).unwrap();
        let text = format!("{B}user = 'u'\npassword_file = '{}'", file.path().display());
        load(&text).unwrap().config
    };
    let running = config("old\r\n");
    assert_eq!(running.network[0].password, "old".parse().ok());
    let unchanged = running.reloaded(config("old")).unwrap();
    assert!(unchanged.needs_restart.is_empty());
    let changed = running.reloaded(config("new")).unwrap();
    assert_eq!(changed.needs_restart, ["network"]);
    assert_eq!(changed.config.network, running.network);
}
