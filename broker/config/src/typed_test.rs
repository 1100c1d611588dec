//! Configurations as people type and save them: each gives the result of its clean form, or an error that names the cause.

use std::fs;
use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::origin::Origins;
use super::resolve::{Surroundings, resolve};
use super::value::{Bytes, Interval};
use super::{Loaded, file};

const CLUSTER: &str = "zk_address = \"zk\"\nbind = \"127.0.0.1:1\"\n";

fn load(content: impl AsRef<[u8]>) -> Result<Loaded, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.toml");
    fs::write(&path, content).unwrap();
    let surroundings = Surroundings {
        cores: 2,
        hostname: Some("machine".to_owned()),
        data_home: "/nonexistent".into(),
        variables: |name| match name {
            "HOME" => Some("/nonexistent/home".to_owned()),
            "DATA" => Some("/nonexistent/data".to_owned()),
            _ => None,
        },
    };
    let mut origins = Origins::default();
    let keys = file::read(&path, &mut origins);
    let loaded = keys.and_then(|keys| resolve(keys, origins, &surroundings));
    loaded.map_err(|refusal| refusal.to_string())
}

/// The effective configuration, without the comments that name each value's source.
fn effective(text: &str) -> Vec<String> {
    let shown = load(text).unwrap().to_toml();
    let value = |line: &str| line.split('#').next().unwrap().trim().to_owned();
    shown.lines().map(value).collect()
}

#[test]
fn other_spellings_give_the_same_configuration() {
    for (typed, clean) in [
        ("replicas = \"5\"", "replicas = 5"),
        ("weight = \" 2 \"", "weight = 2"),
        ("heart_beat_grace = \"1.5\"", "heart_beat_grace = 1.5"),
        (
            "update_cluster_clients = \"False\"",
            "update_cluster_clients = false",
        ),
        (
            "store_bytes_max = \"1.5GiB\"",
            "store_bytes_max = \"1536MiB\"",
        ),
        (
            "store_bytes_max = \"2 tb\"",
            "store_bytes_max = \"2048GiB\"",
        ),
        ("suspicion = \"1.5s\"", "suspicion = \"1500ms\""),
        (
            "openwire = [\"tcp://a:2\", \"a:3\"]",
            "openwire = \"a:2,a:3\"",
        ),
        (
            "openwire = \"tcp:// 0.0.0.0: 61617\"",
            "openwire = \"0.0.0.0:61617\"",
        ),
        (
            "node = \"a \"\nlog_format = \"JSON\"",
            "node = \"a\"\nlog_format = \"json\"",
        ),
        ("directory = \"~/a\"", "directory = \"/nonexistent/home/a\""),
        (
            "directory = \"$DATA/a$b \"",
            "directory = \"/nonexistent/data/a$b\"",
        ),
        (
            "users_file = \"${DATA}.users\"",
            "users_file = \"/nonexistent/data.users\"",
        ),
        (
            "[[policy]]\nqueue = \"1\"\nredeliveries_max = \"-1\"\nmirrored = \"true\"",
            "[[policy]]\nqueue = \"1\"\nredeliveries_max = -1\nmirrored = true",
        ),
    ] {
        let clean = effective(&format!("{CLUSTER}{clean}"));
        assert_eq!(
            effective(&format!("\u{feff}{CLUSTER}{typed}")),
            clean,
            "{typed}"
        );
    }
    assert_eq!(
        effective("zk_address = [\"a\", \"b:1\"]"),
        effective("zk_address = \"a:2181,b:1\"")
    );
}

#[test]
fn errors_name_the_cause() {
    for (typed, expected) in [
        ("maxFrameSize = 1", "did you mean `frame_bytes_max`?"),
        (
            "wireFormat.maxFrameSize = 1",
            "did you mean `frame_bytes_max`?",
        ),
        ("brokerName = \"a\"", "did you mean `broker_name`?"),
        ("ZK-ADDRESS = \"a\"", "did you mean `zk_address`?"),
        ("memoryLimit = 1", "set `queue_bytes_max` in a [[policy]]"),
        (
            "[[policy]]\nmaximumRedeliveries = 1",
            "did you mean `redeliveries_max`?",
        ),
        ("\u{feff}\n<beans xmlns=\"x\">", "<beans> is never closed"),
        (
            "zk_password = \"\"",
            "is empty: set a value, or leave the key out",
        ),
        (
            "\nweight\u{a0}= 1",
            ":2: column 7 has a no-break space (U+00A0)",
        ),
        ("node = “a”", "a typographic quote (U+201C)"),
        ("node = \"“\" x # “", "expected newline"),
        ("stomp = \"a\u{200b}:1\"", "an invisible character (U+200B)"),
        (
            "stomp = \"a:1?maximumConnections:5\"",
            "write maximumConnections=5",
        ),
        ("```toml\nweight = 1\n```", "remove Markdown code fences"),
        ("stomp = []", "the list is empty"),
        ("directory = [\"a\"]", "expected a path in quotes"),
        ("weight = \"1.5\"", "expected a whole number"),
        ("store_bytes_max = \"1,5GiB\"", "is not a number of bytes"),
        ("store_bytes_max = \"1.000\"", "is not a number of bytes"),
        ("store_bytes_max = \"0.0001k\"", "is not a number of bytes"),
        ("lease = \"0.5\"", "has no unit"),
        ("lease = 99999999999999999", "has no unit"),
        (
            "directory = \"${activemq.data}/leveldb\"",
            "`activemq.data` is not set",
        ),
        ("directory = \"$UNSET/a\"", "`UNSET` is not set"),
        ("directory = \"~amq/a\"", "`~amq` is not expanded"),
    ] {
        let error = load(typed).unwrap_err();
        assert!(error.contains(expected), "{typed}: {error}");
    }
}

#[test]
fn an_error_about_cr_line_ends_does_not_show_the_rest_of_the_file() {
    let error = load("weight = 1\rsecurity_token = \"hunter2\"\r").unwrap_err();
    assert!(error.contains("carriage return"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
}

#[test]
fn another_encoding_is_decoded_or_named() {
    let commented = [CLUSTER.as_bytes(), b"weight = 7 # \xd6\xd0\xce\xc4\n"].concat();
    assert_eq!(load(commented).unwrap().config.cluster.unwrap().weight, 7);
    let gbk = load(b"# \xd6\xd0\nnode = \"\xd6\xd0\xce\xc4\"\n").unwrap_err();
    assert!(
        gbk.ends_with("line 2 is not valid UTF-8\n  hint: save it as UTF-8"),
        "{gbk}"
    );
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        let utf16 = |bom: &str| {
            let text = format!("{bom}{CLUSTER}weight = 7");
            load(text.encode_utf16().flat_map(order).collect::<Vec<u8>>())
        };
        assert_eq!(utf16("\u{feff}").unwrap().config.cluster.unwrap().weight, 7);
        let error = utf16("").unwrap_err();
        assert!(
            error.contains("UTF-16 without a byte order mark"),
            "{error}"
        );
    }
}

#[test]
fn decimal_quantities_are_exact() {
    let mut random = StdRng::seed_from_u64(24);
    for _ in 0..1_000 {
        let thousandths: u64 = random.random_range(1..1_000_000_000);
        let number = format!("{}.{:03}", thousandths / 1_000, thousandths % 1_000);
        assert_eq!(
            format!("{number}s").parse(),
            Ok(Interval::from_ms(thousandths))
        );
        assert_eq!(
            format!("{number} MiB").parse(),
            Ok(Bytes((thousandths << 20) / 1_000))
        );
    }
}

fn load_with_file(key: &str, content: &str) -> Loaded {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    load(format!("{CLUSTER}{key} = \"{}\"", file.path().display())).unwrap()
}

#[test]
fn a_token_file_is_trimmed() {
    for content in ["abc \t\n", "abc\n  \n", "\u{feff}abc\r\n", "\n abc\u{a0}"] {
        let token = load_with_file("security_token_file", content)
            .config
            .security_token;
        assert_eq!(token.unwrap().reveal(), "abc", "{content:?}");
    }
}

#[test]
fn a_zookeeper_password_on_one_line_is_not_trimmed() {
    for (content, password, warnings) in [
        ("a b\r\n", "a b", 0),
        ("\n\u{feff}a b \n \n", "a b", 0),
        ("a b \n", "a b ", 1),
        ("\u{feff}a b", "\u{feff}a b", 1),
    ] {
        let loaded = load_with_file("zk_password_file", content);
        let read = loaded.config.cluster.unwrap().zk_password.unwrap();
        assert_eq!((read.reveal(), loaded.warnings.len()), (password, warnings));
    }
}

#[test]
fn a_store_at_the_literal_path_wins() {
    let folder = tempfile::tempdir().unwrap();
    let used = |path: &Path| {
        let loaded = load(format!("directory = \"{}\"", path.display())).unwrap();
        (loaded.config.directory, loaded.warnings.len())
    };
    for name in ["${DATA}", "${activemq.data}", "data "] {
        let literal = folder.path().join(name);
        fs::create_dir(&literal).unwrap();
        if name != "${activemq.data}" {
            assert_ne!(used(&literal).0, literal, "an empty directory is no store");
        }
        fs::write(literal.join("IDENTITY"), "").unwrap();
        assert_eq!(used(&literal), (literal, 1));
    }
}

#[test]
fn relative_directories_and_activemq_stores_get_a_warning() {
    let relative = load("directory = \"data\"").unwrap();
    let absolute = std::env::current_dir().unwrap().join("data");
    assert!(relative.to_toml().contains(absolute.to_str().unwrap()));
    assert_eq!(relative.config.directory, absolute);
    assert!(relative.warnings[0].contains("relative to the working directory"));
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("db.data"), "").unwrap();
    let kaha = load(format!("directory = \"{}\"", folder.path().display())).unwrap();
    assert!(kaha.warnings[0].contains("contains an ActiveMQ KahaDB store"));
}
