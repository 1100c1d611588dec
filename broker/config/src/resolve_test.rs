//! What is refused, what is warned of, and what the defaults are.

use std::path::PathBuf;
use std::time::Duration;

use replicamq_core::{DestinationKind, Pattern, Rule, Settings};
use tracing::Level;
use tracing_subscriber::EnvFilter;

use super::*;
use crate::Share;
use crate::origin::Line;

fn surroundings() -> Surroundings {
    Surroundings {
        cores: 2,
        hostname: Some("machine\n".to_owned()),
        data_home: PathBuf::from("/home/user/.local/share"),
        variables: |_| None,
    }
}

fn resolved(toml: &str) -> Result<Loaded, Refusal> {
    let keys: Keys = toml::from_str(toml).unwrap();
    let mut origins = Origins::default();
    for (key, _) in crate::keys::KEYS {
        let start = toml.match_indices(key).map(|(at, _)| at).find(|&at| {
            toml[at + key.len()..].starts_with(" =") && (at == 0 || toml[..at].ends_with('\n'))
        });
        if let Some(at) = start {
            origins.note_file(
                key,
                Origin::File {
                    path: "node.toml".into(),
                    line: Line::at(toml, at..at + key.len()),
                },
            );
        }
    }
    resolve(keys, origins, &surroundings())
}

fn refused(toml: &str) -> String {
    resolved(toml).unwrap_err().to_string()
}

#[test]
fn a_path_that_is_no_text_is_refused() {
    use std::os::unix::ffi::OsStringExt;
    let path = PathBuf::from(std::ffi::OsString::from_vec(b"/data/\xff".to_vec()));
    let keys = Keys {
        directory: Some(path),
        ..Keys::default()
    };
    let refusal = resolve(keys, Origins::default(), &surroundings()).unwrap_err();
    let text = refusal.to_string();
    assert!(
        text.contains("directory = /data/\u{fffd} is not valid UTF-8"),
        "{text}"
    );
}

const CLUSTER: &str = "zk_address = \"127.0.0.1:2181\"\nbind = \"tcp://127.0.0.1:61619\"\n";

fn warnings(toml: &str) -> Vec<String> {
    resolved(toml).unwrap().warnings
}

#[test]
fn without_a_word_it_is_a_standalone_broker_on_loopback() {
    let loaded = resolved("").unwrap();
    let config = loaded.config;
    assert!(config.cluster.is_none());
    assert_eq!(
        config.plain_stomp().unwrap().bind.to_string(),
        "tcp://127.0.0.1:61613"
    );
    assert_eq!(
        config.admin.unwrap().bind.to_string(),
        "tcp://127.0.0.1:8161"
    );
    assert_eq!(config.node, "machine");
    assert_eq!(
        config.directory,
        PathBuf::from("/home/user/.local/share/replicamq/standalone")
    );
    assert_eq!(config.sync, SyncMode::QUORUM_DISK);
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
}

#[test]
fn with_zookeeper_it_is_a_node_of_three() {
    let loaded = resolved("zk_address = \"zk1,zk2\"\nstomp = \"0.0.0.0:61613\"\nadmin = \"0.0.0.0:8161\"\nnode = \"b-1\"\nhostname = \"one.example\"\nsecurity_token = \"x\"\nusers_file = \"/users\"").unwrap();
    let config = loaded.config;
    let cluster = config.cluster.as_ref().unwrap();
    assert_eq!((cluster.replicas, cluster.weight), (3, 1));
    assert_eq!(cluster.zk_path, "/replicamq");
    // The ancestor's sessions of 2 s ended with every pause.
    assert_eq!(cluster.zk_session_timeout, Duration::from_secs(6));
    assert_eq!(cluster.replication.bind.to_string(), "tcp://0.0.0.0:61619");
    assert_eq!(
        cluster.replication.advertised.to_string(),
        "tcp://one.example:61619"
    );
    assert_eq!(
        config.plain_stomp().unwrap().advertised.to_string(),
        "tcp://one.example:61613"
    );
    assert_eq!(
        config.directory,
        PathBuf::from("/home/user/.local/share/replicamq/b-1")
    );
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
}

#[test]
fn replicas_without_zookeeper_are_refused() {
    assert_eq!(
        refused("# three\nreplicas = 3\n"),
        "node.toml:2: replicas = 3 needs ZooKeeper, but zk_address is not set\n  2 | replicas = 3\n    | ^^^^^^^^\n  hint: set zk_address, such as \"127.0.0.1:2181\", or remove replicas for a standalone broker"
    );
    assert!(resolved("replicas = 1").is_ok());
}

#[test]
fn a_cluster_key_without_zookeeper_is_refused() {
    for toml in [
        "zk_path = \"/x\"",
        "bind = \"0.0.0.0:61619\"",
        "zk_session_timeout = \"2s\"",
        "zk_password = \"x\"",
        "advertise_replication = \"a:1\"",
    ] {
        let text = refused(toml);
        assert!(
            text.contains("applies only to a cluster node, but zk_address is not set"),
            "{text}"
        );
    }
    assert!(refused("sync = \"remote_disk\"").contains("a standalone broker has none"));
}

#[test]
fn a_lease_as_long_as_the_suspicion_is_refused_with_both_places() {
    let text = refused("lease = \"1s\"\nsuspicion = \"1s\"\n");
    assert!(
        text.starts_with("node.toml:1: lease must be shorter than suspicion: lease = 1s (node.toml:1); suspicion = 1s (node.toml:2)"),
        "{text}"
    );
    let text = refused("lease = \"1s\"\n");
    assert!(text.contains("suspicion = 800ms, the default"), "{text}");
    let text = refused("suspicion = \"400ms\"\n");
    assert!(text.starts_with("node.toml:1: lease must be"), "{text}");
    assert!(refused("heartbeat = \"600ms\"").contains("heartbeat must be shorter than lease"));
    assert!(refused("heartbeat = 0").contains("heartbeat = 0ms"));
}

#[test]
fn a_count_that_cannot_be_a_cluster_is_refused() {
    assert!(refused(&format!("{CLUSTER}replicas = 0")).contains("a cluster has 1 to 9 nodes"));
    assert!(refused(&format!("{CLUSTER}replicas = 10")).contains("a cluster has 1 to 9 nodes"));
    let even = warnings(&format!("{CLUSTER}replicas = 4"));
    assert!(
        even[0].contains("no more node failures than 3 would"),
        "{even:?}"
    );
}

#[test]
fn two_listeners_on_one_port_are_refused() {
    let text = refused("admin = \"127.0.0.1:61613\"");
    assert!(
        text.starts_with("node.toml:1: admin and stomp use the same port: admin = tcp://127.0.0.1:61613 (node.toml:1); stomp = tcp://127.0.0.1:61613, the default"),
        "{text}"
    );
    let text = refused(&format!("{CLUSTER}stomp = \"0.0.0.0:61619\""));
    assert!(text.contains("bind and stomp use the same port"), "{text}");
}

#[test]
fn a_secret_is_said_once() {
    let text = refused("security_token = \"hunter2\"\nsecurity_token_file = \"/run/token\"");
    assert!(
        text.contains(
            "security_token and security_token_file = /run/token (node.toml:2) are both set"
        ),
        "{text}"
    );
    assert!(!text.contains("hunter2"), "{text}");
    let text = refused("security_token_file = \"/nonexistent/token\"");
    assert!(text.contains("/nonexistent/token: No such file"), "{text}");
}

#[test]
fn a_token_that_cannot_travel_is_refused() {
    for token in ["two words", "schlüssel"] {
        let text = refused(&format!("security_token = \"{token}\""));
        assert!(text.contains("only visible ASCII characters"), "{text}");
        assert!(!text.contains(token), "{text}");
    }
}

#[test]
fn a_secret_file_may_end_its_line() {
    let path = std::env::temp_dir().join(format!("replicamq-token-{}", std::process::id()));
    fs::write(&path, "hunter2\n").unwrap();
    let token = read_token(&path);
    fs::write(&path, "\n").unwrap();
    let empty = read_token(&path);
    fs::remove_file(&path).unwrap();
    assert_eq!(token.unwrap().reveal(), "hunter2");
    assert!(empty.unwrap_err().0.contains("the file is empty"));
}

#[test]
fn an_open_replication_port_without_a_token_is_warned_of() {
    let open = warnings("zk_address = \"a\"\naccept_peers_without_token = true");
    assert!(
        open.iter()
            .any(|text| text.contains("without a security_token")),
        "{open:?}"
    );
    assert!(warnings(CLUSTER).is_empty());
}

#[test]
fn weak_sync_modes_are_warned_of() {
    let alone = warnings(&format!("{CLUSTER}sync = \"local_disk\""));
    assert!(alone[0].contains("lost if the master fails"), "{alone:?}");
    let memory = warnings(&format!("{CLUSTER}sync = \"quorum_mem\""));
    assert!(
        memory[0].contains("lose power at the same time"),
        "{memory:?}"
    );
}

#[test]
fn limits_that_cannot_work_are_refused() {
    for bytes in ["10", "\"1023\"", "\"1GiB\"", "\"524289k\""] {
        let said = refused(&format!("frame_bytes_max = {bytes}"));
        assert!(
            said.contains("use 1KiB to 512MiB; clients must split larger"),
            "{said}"
        );
    }
    assert!(resolved("frame_bytes_max = \"512MiB\"").is_ok());
    assert!(refused("connections_max = 0").contains("would refuse every client"));
    for (time, why) in [
        ("0", "is too short"),
        ("999ms", "is too short"),
        ("601s", "is too long"),
        ("1h", "is too long"),
    ] {
        let said = refused(&format!("connect_timeout = \"{time}\""));
        assert!(
            said.contains(why) && said.contains("use 1s to 10m"),
            "{said}"
        );
    }
    for window in [0, 1_023, 16_777_217] {
        assert!(refused(&format!("duplicate_window = {window}")).contains("is out of range"));
    }
    assert!(refused("log_segment_bytes = \"1KiB\"").contains("is too small"));
    assert!(refused("log_retention_bytes = \"1MiB\"").contains("less than one log segment"));
    assert!(refused("log_retention_age = \"59s\"").contains("use 1m or more"));
    assert!(refused("snapshot_rate = \"1KiB\"").contains("appear to be stalled"));
    assert!(refused("log = \"replicamq=loud\"").contains("is not a log filter"));
    assert!(refused("advertise_stomp = \"0.0.0.0:61613\"").contains("cannot advertise"));
}

#[test]
fn a_client_has_half_a_minute_to_connect_or_as_long_as_is_said() {
    let timeout = |toml| resolved(toml).unwrap().config.limits.connect_timeout;
    assert_eq!(timeout(""), Duration::from_secs(30));
    assert_eq!(timeout("connect_timeout = \"1s\""), Duration::from_secs(1));
    assert_eq!(
        timeout("connect_timeout = \"2500ms\""),
        Duration::from_millis(2_500)
    );
    assert_eq!(
        timeout("connect_timeout = \"10m\""),
        Duration::from_mins(10)
    );
}

#[test]
fn the_default_number_of_io_threads_follows_the_cores() {
    let defaults = [1, 3, 4, 9, 16, 128].map(|cores| {
        let machine = Surroundings {
            cores,
            ..surroundings()
        };
        let loaded = resolve(Keys::default(), Origins::default(), &machine);
        loaded.unwrap().config.io_threads
    });
    assert_eq!(defaults, [0, 0, 2, 4, 8, 8]);
    assert_eq!(resolved("io_threads = 64").unwrap().config.io_threads, 64);
    assert!(refused("io_threads = 65").contains("use 0 to 64"));
}

#[test]
fn a_silent_client_has_twice_its_interval_or_as_long_as_is_said() {
    let grace = |toml| {
        let limits = resolved(toml).unwrap().config.limits;
        limits.heart_beat_grace_percent
    };
    assert_eq!(grace(""), 200);
    assert_eq!(grace("heart_beat_grace = 1.5"), 150);
    assert_eq!(grace("heart_beat_grace = 3"), 300);
    let shorter = toml::from_str::<Keys>("heart_beat_grace = 0.5").unwrap_err();
    assert!(shorter.message().contains("use a factor from 1 to 100"));
}

/// Whether our own lines, and the ZooKeeper client's, are logged at info and at error.
fn logged(toml: &str) -> [bool; 4] {
    let filter = EnvFilter::try_new(resolved(toml).unwrap().config.log).unwrap();
    let subscriber = tracing_subscriber::fmt().with_env_filter(filter).finish();
    tracing::subscriber::with_default(subscriber, || {
        [
            tracing::enabled!(target: "replicamq_cluster::membership", Level::INFO),
            tracing::enabled!(target: "replicamq_cluster::membership", Level::ERROR),
            tracing::enabled!(target: "zookeeper_client::session", Level::INFO),
            tracing::enabled!(target: "zookeeper_client::session", Level::ERROR),
        ]
    })
}

#[test]
fn the_zookeeper_client_is_quiet_unless_a_filter_says_otherwise() {
    assert_eq!(logged(""), [true, true, false, true]);
    assert_eq!(logged("log = \"info\""), [true; 4]);
    assert_eq!(logged("log = \"error\""), [false, true, false, true]);
    assert_eq!(
        logged("log = \"off,zookeeper_client=info\""),
        [false, false, true, true]
    );
}

#[test]
fn a_policy_is_for_something_and_says_something() {
    let parsed = |toml: &str| {
        let mut origins = Origins::default();
        let keys = crate::file::parse(toml, Path::new("node.toml"), &mut origins)?;
        resolve(keys, origins, &surroundings())
    };
    let refused = |toml: &str| parsed(toml).unwrap_err().to_string();
    let nobody = refused("node = \"a\"\n[[policy]]\nredeliveries_max = 1");
    assert_eq!(
        nobody,
        "node.toml:2: this [[policy]] names no destination\n  2 | [[policy]]\n    | ^^^^^^^^^^\n  hint: add queue = \"orders.>\" or topic = \"…\"; \">\" matches all destinations"
    );
    let nothing = refused("[[policy]]\nqueue = \"a\"");
    assert!(nothing.contains("sets nothing"), "{nothing}");
    for (settings, problem) in [
        ("queue = 'a'", "cannot be selected by name"),
        ("queue = '>'\nmirrored = true", "mirrored does not apply"),
    ] {
        let refusal = refused(&format!("[[policy]]\ntemporary = true\n{settings}"));
        assert!(refusal.contains(problem), "{refusal}");
    }
    for (kind, other, setting) in [
        ("topic", "queue", "queue_bytes_max = 1"),
        ("queue", "topic", "recovery_messages = 1"),
    ] {
        let text = format!("[[policy]]\n{kind} = \"a\"\n{setting}\n");
        let useless = refused(&text);
        let cure = format!("move it to a [[policy]] with {other} = ");
        assert!(useless.contains(&cure), "{useless}");
        assert!(parsed(&format!("{text}{other} = \"a\"\n")).is_ok());
    }

    let toml = "[[policy]]\nqueue = \"a.>\"\ntopic = \"b\"\nredeliveries_max = 1\n";
    let loaded = parsed(toml).unwrap();
    let rule = |kind, pattern| Rule {
        kind,
        pattern: Pattern::parse(pattern).unwrap(),
        settings: Settings {
            redeliveries_max: Some(1),
            ..Settings::default()
        },
    };
    let rules = vec![
        rule(DestinationKind::Queue, "a.>"),
        rule(DestinationKind::Topic, "b"),
    ];
    assert_eq!(loaded.config.policies, Policies::new(rules));
    let shown = loaded.to_toml();
    assert!(shown.contains("# node.toml:1\nqueue = \"a.>\""), "{shown}");
    assert_eq!(
        parsed(&shown).unwrap().config.policies,
        loaded.config.policies
    );
}

#[test]
fn the_effective_configuration_names_its_sources() {
    let loaded = resolved(&format!("{CLUSTER}security_token = \"hunter2\"")).unwrap();
    let text = loaded.to_toml();
    assert!(text.contains("replicas = 3\n"), "{text}");
    assert!(text.contains("# node.toml:2\n"), "{text}");
    assert!(text.contains("security_token = \"***\""), "{text}");
    let again: Keys = toml::from_str(&text).unwrap();
    assert_eq!(again.replicas, Some(3));
}

#[test]
fn a_directory_that_cannot_be_one_is_refused() {
    let empty = refused("directory = \"\"");
    assert!(empty.contains("directory is empty") && empty.contains("hint: specify a directory"));
    let file = refused("directory = \"/proc/self/cmdline\"");
    assert!(
        file.contains("directory = /proc/self/cmdline is a file"),
        "{file}"
    );
    assert!(resolved("directory = \"/nonexistent/yet\"").is_ok());
    assert!(resolved("directory = \"/proc/self\"").is_ok());
}

#[test]
fn a_log_filter_names_levels_that_there_are() {
    for log in [
        "loud",
        "info,loud",
        "",
        "info,",
        "replicamq=loud",
        "replicamq_store",
        "error,[session]=trace",
        "1Zgeӕ=ment-bytes",
    ] {
        let said = refused(&format!("log = \"{log}\""));
        assert!(
            said.contains("use a level (off, error, warn, info, debug, trace)"),
            "{log}: {said}"
        );
    }
    for log in ["WARN", "off", "info, replicamq_store=debug"] {
        assert!(resolved(&format!("log = \"{log}\"")).is_ok(), "{log}");
    }
}

#[test]
fn how_many_destinations_and_durables_there_may_be_is_bounded() {
    let limits = resolved("").unwrap().config.limits;
    assert_eq!(
        (limits.destinations_max, limits.durables_max),
        (250_000, 250_000)
    );
    let set = resolved("destinations_max = 7\ndurables_max = 1000000").unwrap();
    let limits = set.config.limits;
    assert_eq!(
        (limits.destinations_max, limits.durables_max),
        (7, 1_000_000)
    );
    for key in ["destinations_max", "durables_max"] {
        for count in [0, 1_000_001] {
            let said = refused(&format!("{key} = {count}"));
            assert!(
                said.contains(&format!("{key} = {count} is out of range")),
                "{said}"
            );
            assert!(said.contains("hint: use 1 to 1000000"), "{said}");
        }
    }
}

const TLS: &str = "stomp = \"tcp://127.0.0.1:1,ssl://0.0.0.0:2,wss://[::1]:3\"\n";

#[test]
fn clients_may_have_several_connectors() {
    let files = "tls_certificate = \"/c.pem\"\ntls_key = \"/k.pem\"\nhostname = \"one.example\"";
    let loaded = resolved(&format!(
        "{TLS}{files}\nweb_origins = \"https://a.example\""
    ))
    .unwrap();
    let shown = loaded.to_toml();
    assert!(shown.contains("tls_client_auth = \"none\""), "{shown}");
    assert!(
        shown.contains("advertise_stomp = \"tcp://127.0.0.1:1,ssl://one.example:2,wss://[::1]:3\""),
        "{shown}"
    );
    let config = loaded.config;
    assert_eq!(config.clients.len(), 4);
    assert_eq!(config.web_origins, ["https://a.example"]);
    let tls = config.tls.unwrap();
    assert_eq!((tls.key, tls.clients), (PathBuf::from("/k.pem"), None));
    let none = resolved("stomp = \"none\"\nopenwire = \"none\"").unwrap();
    assert!(none.config.clients.is_empty() && none.config.tls.is_none());
}

#[test]
fn a_connector_with_tls_needs_a_certificate_and_its_key() {
    let text = refused(TLS);
    assert!(
        text.starts_with("node.toml:1: stomp has a TLS connector, but tls_certificate is not set"),
        "{text}"
    );
    let text = refused(&format!("{TLS}tls_certificate = \"/c.pem\""));
    assert!(text.contains("but tls_key is not set"), "{text}");
    let text = refused("tls_client_ca = \"/ca.pem\"");
    assert!(
        text.contains("tls_client_ca requires a TLS connector, but none of"),
        "{text}"
    );
    let text = refused("web_origins = \"*\"");
    assert!(text.contains("requires a WebSocket connector"), "{text}");
}

#[test]
fn clients_are_asked_for_certificates_where_something_says_whose_count() {
    let files = format!("{TLS}tls_certificate = \"/c.pem\"\ntls_key = \"/k.pem\"\n");
    let asked = |more: &str| {
        let tls = resolved(&format!("{files}{more}")).unwrap().config.tls;
        tls.unwrap().clients.map(|clients| clients.are_needed)
    };
    let ca = "tls_client_ca = \"/ca.pem\"\n";
    assert_eq!(asked(""), None);
    assert_eq!(asked(ca), Some(true));
    assert_eq!(
        asked(&format!("{ca}tls_client_auth = \"want\"")),
        Some(false)
    );
    for (more, why) in [
        (
            "tls_client_auth = \"need\"".to_owned(),
            "but tls_client_ca is not set",
        ),
        (
            format!("{ca}tls_client_auth = \"none\""),
            "but tls_client_ca is set",
        ),
    ] {
        let text = refused(&format!("{files}{more}"));
        assert!(text.contains(why), "{text}");
    }
}

#[test]
fn what_is_advertised_is_what_there_is() {
    let text = refused("advertise_stomp = \"ssl://a:1\"");
    assert!(text.contains("does not match stomp"), "{text}");
    assert!(resolved("advertise_stomp = \"a:1\"").is_ok());
    let text = refused("stomp = \"127.0.0.1:1,127.0.0.1:1\"");
    assert!(text.contains("stomp and stomp use the same port"), "{text}");
}

#[test]
fn amqp_and_mqtt_connectors_are_opened_only_on_request() {
    let shown = resolved("").unwrap().to_toml();
    assert!(shown.contains("\namqp = \"none\"") && shown.contains("\nmqtt = \"none\""));
    let toml = "tls_certificate = '/c.pem'\ntls_key = '/k.pem'\nhostname = 'one'\nstomp = 'none'\nopenwire = 'none'
        amqp = 'amqp://0.0.0.0:5672,amqp+ssl://0.0.0.0:5671,ws://0.0.0.0:80'
        mqtt = ['mqtt+nio://0.0.0.0:1883', 'mqtts://0.0.0.0:8883']
        advertise_mqtt = 'mqtt://out:1,mqtts://out:2'";
    assert_eq!(
        resolved(toml).unwrap().config.client_addresses(),
        "amqp://one:5672,amqps://one:5671,ws://one:80,mqtt://out:1,mqtts://out:2"
    );
    assert!(refused("mqtt = '127.0.0.1:61616'").contains("mqtt and openwire use the same port"));
    assert!(refused("amqp = 'amqps://a:1'").contains("amqp has a TLS connector"));
}

#[test]
fn clients_of_openwire_have_connectors_of_their_own() {
    let addresses = |toml: &str| resolved(toml).unwrap().config.client_addresses();
    assert_eq!(
        addresses(""),
        "stomp://127.0.0.1:61613,tcp://127.0.0.1:61616"
    );
    let files = "tls_certificate = \"/c.pem\"\ntls_key = \"/k.pem\"\nhostname = \"one\"\nstomp = \"none\"\n";
    let both = format!("{files}openwire = \"auto://0.0.0.0:61616,ssl://0.0.0.0:61617\"");
    assert_eq!(addresses(&both), "tcp://one:61616,ssl://one:61617");
    let told = format!("{both}\nadvertise_openwire = \"tcp://out:1,ssl://out:2\"");
    assert_eq!(addresses(&told), "tcp://out:1,ssl://out:2");
    let text = refused("openwire = \"tcp://a:1,ws://a:2\"");
    assert!(
        text.contains("ws://a:2 is a WebSocket address, and OpenWire does not run over WebSocket"),
        "{text}"
    );
    let text = refused("openwire = \"ssl://a:1\"");
    assert!(
        text.contains("openwire has a TLS connector, but tls_certificate"),
        "{text}"
    );
    let text = refused("openwire = \"127.0.0.1:61613\"");
    assert!(
        text.contains("openwire and stomp use the same port"),
        "{text}"
    );
    let text = refused("advertise_openwire = \"0.0.0.0:61616\"");
    assert!(text.contains("cannot advertise"), "{text}");
}

#[test]
fn a_connector_may_let_in_less_than_all_together_and_never_more() {
    let options = "?maximumConnections=7&wireFormat.maxFrameSize=209715200";
    let loaded = resolved(&format!(
        "openwire = \"none\"\nstomp = \"a:1{options},a:2\"\nusers_file = \"/users\""
    ))
    .unwrap();
    let bounds = |port: &ClientPort| (port.connections_max, port.frame_bytes_max);
    let bounds: Vec<_> = loaded.config.clients.iter().map(bounds).collect();
    assert_eq!(bounds, [(7, 128 << 20), (100_000, 128 << 20)]);
    assert_eq!(
        loaded.warnings,
        [
            "the options of tcp://a:1 allow 209715200, but frame_bytes_max = 134217728 limits all connectors"
        ]
    );
    let shown = loaded.to_toml();
    assert!(
        shown.contains(&format!("tcp://a:1{options},tcp://a:2")),
        "{shown}"
    );
    assert!(
        shown.contains("advertise_stomp = \"tcp://a:1,tcp://a:2\""),
        "{shown}"
    );
}

#[test]
fn the_store_may_have_a_part_of_the_disk() {
    let store = |text: &str| resolved(text).map(|loaded| loaded.config.limits.store_bytes_max);
    let whole = || Ok::<_, ()>(1_000);
    let of = |text: &str| store(text).unwrap().of(whole).unwrap();
    assert_eq!(of(""), 400, "two of them fit");
    assert_eq!(of("store_bytes_max = \"0\""), 0, "no limit");
    assert_eq!(of("store_bytes_max = \"70%\""), 700);
    assert_eq!(of("store_bytes_max = \"1KiB\""), 1_024);
    let memory = |text: &str| resolved(text).map(|loaded| loaded.config.limits.memory_bytes_max);
    let quarter = memory("memory_bytes_max = \"25%\"").unwrap();
    assert_eq!(quarter.of(whole), Ok(250));
    let fixed = memory("memory_bytes_max = \"64MiB\"").unwrap();
    assert_eq!(fixed.of(|| Err("unknown")), Ok(64 << 20));
    let refused = memory("memory_bytes_max = \"1MiB\"").unwrap_err();
    assert!(
        refused.to_string().contains("use 16MiB or more"),
        "{refused}"
    );
    for wrong in ["0%", "101%", "x%"] {
        assert!(wrong.parse::<Share>().is_err(), "{wrong}");
    }
}
