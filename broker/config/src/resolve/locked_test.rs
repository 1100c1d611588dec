//! The defaults, warnings and refusals of the shared-directory and SQL stores.

use std::path::Path;
use std::time::Duration;

use clap::{Args, Command, FromArgMatches};

use crate::origin::Origins;
use crate::resolve::{Surroundings, resolve};
use crate::value::Bytes;
use crate::{Keys, Loaded, Share, file};

const SHARED: &str = "store = 'shared'\nshared_directory = '/mnt/orders/'\n";
const SQL: &str = "store = 'sql'\nsql_url = 'jdbc:mysql://db/activemq'\n";

fn resolved(keys: Keys, origins: Origins) -> Result<Loaded, String> {
    let surroundings = Surroundings {
        cores: 2,
        hostname: Some("machine".to_owned()),
        data_home: "/data".into(),
        variables: |name| (name == "HOME").then(|| "/home/mq".to_owned()),
    };
    resolve(keys, origins, &surroundings).map_err(|refusal| refusal.to_string())
}

fn load(base: &str, rest: &str) -> Result<Loaded, String> {
    let mut origins = Origins::default();
    let keys = file::parse(&[base, rest].concat(), Path::new("node.toml"), &mut origins);
    resolved(keys.map_err(|refusal| refusal.to_string())?, origins)
}

#[test]
fn both_stores_have_their_own_defaults() {
    for (base, name, lease_ms, limit) in [
        (SHARED, "orders", 5_000, Share::Percent(40)),
        (SQL, "activemq", 1_500, Share::Bytes(Bytes(0))),
    ] {
        let loaded = load(base, "").unwrap();
        let config = &loaded.config;
        assert_eq!(config.node, "machine-61613");
        assert_eq!(config.broker_name.as_deref(), Some(name));
        assert_eq!(config.intervals.lease, Duration::from_millis(lease_ms));
        assert_eq!(config.limits.store_bytes_max, limit);
        assert!(config.has_standbys() && config.update_cluster_clients && !config.adopts_node);
        assert_eq!(loaded.warnings, [""; 0]);
        assert_eq!(loaded.to_toml().contains("\ndirectory"), base == SHARED);
        let again = load(&loaded.to_toml(), "").unwrap();
        assert_eq!(again.config.settings, config.settings);
    }
}

#[test]
fn the_default_node_name_fits_any_host_and_port() {
    let node = |rest: &str| load(SQL, rest).unwrap().config.node;
    assert_eq!(node("stomp = 'none'\nhostname = '::1'"), "--1-61616");
    assert_eq!(
        node("stomp = 'none'\nopenwire = 'tcp://a:0'"),
        "machine-8161"
    );
    assert_eq!(node("node = 'b'"), "b");
    let long = node(&format!("hostname = '{}'", "h".repeat(64)));
    assert!(long.len() == 64 && long.ends_with("h-61613"), "{long}");
}

#[test]
fn the_shared_directory_replaces_the_data_directory() {
    let loaded = load(
        "store = 'shared'\n",
        "shared_directory = '~/a'\ndirectory = '/b'",
    )
    .unwrap();
    assert_eq!(loaded.config.directory, Path::new("/home/mq/a"));
    assert_eq!(loaded.config.private_directory, Some("/b".into()));
    assert_eq!(loaded.warnings, [""; 0]);
    let relative = load("store = 'shared'\n", "shared_directory = 'a'").unwrap();
    assert!(relative.config.directory.is_absolute());
}

#[test]
fn a_directory_from_the_environment_is_ignored_silently() {
    // Any variable that is set serves as the source; the test cannot change the environment.
    let command = Keys::augment_args(Command::new("serve"));
    let command = command.mut_arg("directory", |directory| directory.env("PATH"));
    let matches = command.get_matches_from([
        "serve",
        "--store=sql",
        "--sql-url=postgres://mq@localhost/mq",
    ]);
    let keys = Keys::from_arg_matches(&matches).unwrap();
    assert!(keys.directory.is_some());
    let loaded = resolved(keys, Origins::from_matches(&matches)).unwrap();
    assert!(!loaded.config.uses_directory());
    assert_eq!(loaded.warnings, [""; 0]);
}

#[test]
fn a_journal_has_its_own_directory_and_no_standbys() {
    let config = load(SQL, "sql_journal = true").unwrap().config;
    assert_eq!(config.directory, Path::new("/data/replicamq/sql-journal"));
    assert!(!config.has_standbys() && !config.update_cluster_clients);
    let interval = config.sql.unwrap().journal_interval;
    assert_eq!(interval, Some(Duration::from_secs(5)));
    let loaded = load(SQL, "sql_journal = true\ndirectory = '/j'").unwrap();
    assert!(loaded.config.directory == Path::new("/j") && loaded.warnings.is_empty());
}

#[test]
fn contradictory_keys_are_refused() {
    #[rustfmt::skip]
    let cases = [
        ("", "store = 'shared'", "requires shared_directory"),
        ("", "store = 'sql'", "requires sql_url"),
        ("", "shared_directory = '/a'", "applies only to store = \"shared\""),
        ("store = 'shared'\n", "shared_directory = ''", "shared_directory is empty"),
        (SHARED, "sql_journal = false", "sql_journal applies only to store = \"sql\""),
        (SHARED, "zk_address = 'zk'", "zk_address applies only to a replicated cluster"),
        (SQL, "replicas = 2", "remove replicas"),
        (SQL, "bind = 'tcp://a:1'", "remove bind"),
        (SHARED, "sync = 'quorum_mem'", "would confirm messages before"),
        (SQL, "sync = 'remote_disk'", "would confirm messages before"),
        (SQL, "lease = '499ms'", "use 500ms to 1h"),
        (SQL, "store_bytes_max = '40%'", "no known size"),
        (SQL, "temp_bytes_max = '1%'", "no known size"),
        (SQL, "sql_password = 'a'\nsql_password_file = '/a'", "are both set"),
        (SQL, "sql_user = ' '", "sql_user is empty"),
        (SQL, "sql_journal_interval = '1s'", "only with sql_journal = true"),
        (SQL, "sql_journal = true\nsql_journal_interval = 0", "out of range"),
        (SQL, "sql_table_prefix = '1a'", "no digit first"),
        (SQL, "sql_table_prefix = 'a; DROP'", "ASCII letters"),
        (SQL, "sql_table_prefix = 'mq.'", "currentSchema"),
        (SQL, "sql_table_prefix = 'a234567890123456789012345678901'", "at most 30"),
        ("store = 'sql'\n", "sql_url = 'mysql://a@db/mq'\nsql_user = 'b'", "sql_user differs"),
    ];
    for (base, rest, expected) in cases {
        let refusal = load(base, rest).expect_err(rest);
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn a_password_in_the_url_is_never_shown() {
    let with = |password: &str| format!("sql_url = 'postgres://mq:{password}@db/mq'\n");
    let loaded = load("store = 'sql'\n", &with("hunter2")).unwrap();
    let shown = format!("{loaded:?} {}", loaded.to_toml());
    assert!(shown.contains("mq:***@db") && !shown.contains("hunter2"));
    let changed = load("store = 'sql'\n", &with("other")).unwrap().config;
    let reloaded = loaded.config.reloaded(changed).unwrap();
    assert_eq!(reloaded.needs_restart, ["sql_password"]);
    for rest in [
        "sql_url = 'jdbc:oracle:thin:mq/hunter2@db'",
        "sql_url = postgres://mq:hunter2@db/mq",
        "sql_url: postgres://mq:hunter2@db/mq",
        "sql_url = 'host=db pwd=hunter2'",
        "url = 'jdbc:mysql://db/mq?pwd=hunter2'",
        "sql_url = 'mysql://mq:hunter2@db/mq'\nsql_password = 'other'",
    ] {
        let refusal = load("store = 'sql'\n", rest).expect_err(rest);
        assert!(!refusal.contains("hunter2"), "{refusal}");
    }
}

#[test]
fn a_password_file_may_come_from_windows() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}pass wörd\r\n").unwrap();
    let rest = format!("sql_password_file = '{}'", file.path().display());
    let sql = load(SQL, &rest).unwrap().config.sql.unwrap();
    assert_eq!(sql.database.password.unwrap().reveal(), "pass wörd");
}

#[test]
fn an_admin_port_that_standbys_cannot_reach_is_warned_of() {
    let warns = |rest: &str| {
        let warnings = load(SQL, rest).unwrap().warnings;
        warnings.iter().any(|one| one.starts_with("admin listens"))
    };
    assert!(warns("openwire = 'tcp://0.0.0.0:61616'"));
    assert!(!warns(
        "openwire = 'tcp://0.0.0.0:61616'\nsql_journal = true"
    ));
}
