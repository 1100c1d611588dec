//! Tests of the `site_` keys.

use crate::{Address, Embedded, Loaded, SiteAddress, SiteRole};

const KEYS: [(&str, &str); 5] = [
    ("directory", "/nonexistent"),
    ("site_name", "east"),
    ("site_role", "Standby"),
    ("site_token", "hunter2"),
    ("site_tls", "off"),
];

/// Loads `text` together with those of [`KEYS`] that it does not mention, even in a comment.
fn load(text: &str) -> Result<Loaded, String> {
    let is_mentioned = |key| text.split_whitespace().any(|word| word == key);
    let others = KEYS.into_iter().filter(|(key, _)| !is_mentioned(*key));
    let embedded = Embedded {
        settings: others
            .map(|(key, value)| (key.into(), value.into()))
            .collect(),
        texts: vec![text.to_owned()],
        file: None,
    };
    embedded.load().map_err(|refusal| refusal.to_string())
}

#[test]
fn peers_are_a_list_or_a_string_with_optional_ports() {
    for peers in ["'a, tcp://b:7,[::1]'", "['tcp://a', 'b:7', '[::1]:61620']"] {
        let site = load(&format!("site_peers = {peers}"))
            .unwrap()
            .config
            .site
            .unwrap();
        let peers: Vec<_> = site.peers.iter().map(Address::authority).collect();
        assert_eq!(peers, ["a:61620", "b:7", "[::1]:61620"]);
        assert_eq!(site.bind, Some(Address::new("0.0.0.0", 61620)));
        assert_eq!((site.role, site.wait_for_peer), (SiteRole::Standby, None));
    }
}

#[test]
fn the_certificate_defaults_to_the_nodes_own() {
    let text = "# site_tls\nsite_tls_ca = 'ca'\nzk_address = 'zk'\nreplication_tls_ca = 'ca'\nreplication_tls_certificate = 'node'\nreplication_tls_key = 'k'\n";
    for (more, expected) in [
        ("", "node"),
        ("site_tls_certificate = 'site'\nsite_tls_key = 'k'", "site"),
    ] {
        let site = load(&format!("{text}{more}")).unwrap().config.site.unwrap();
        assert_eq!(site.tls.unwrap().certificate.to_str(), Some(expected));
    }
}

#[test]
fn clear_text_beyond_loopback_is_reported() {
    assert!(load("").unwrap().warnings[0].contains("clear text"));
    assert!(load("site_bind = '127.0.0.1'").unwrap().warnings.is_empty());
}

#[test]
fn tokens_are_hidden_and_changing_one_needs_a_restart() {
    let running = load("site_secondary_token = 'hunter3'").unwrap();
    assert!(!format!("{running:?}{}", running.to_toml()).contains("hunter"));
    let new = load("site_token = 'a'\nsite_secondary_token = 'b'").unwrap();
    let reloaded = running.config.reloaded(new.config).unwrap();
    assert_eq!(
        reloaded.needs_restart,
        ["site_token", "site_secondary_token"]
    );
}

#[test]
fn mistakes_are_refused_with_their_cause() {
    for (text, expected) in [
        ("# site_name", "site_role requires site_name"),
        ("# site_role", "requires site_role"),
        ("# site_token", "requires site_token_file"),
        ("# site_tls", "site_tls_ca is not set"),
        ("# site_tls\nsite_tls_ca = 'a'", "requires a certificate"),
        ("site_name = 'New York'", "not a valid site name"),
        ("site_role = 'master'", "use primary or standby"),
        ("site_tls = 'optional'", "use required or off"),
        ("site_token = 'a b'", "visible ASCII"),
        ("site_token_file = 'a'", "are both set"),
        ("store = 'memory'", "site_name applies only to"),
        ("sync = 'local_mem'", "could undo a switchover"),
        (
            "sync = 'local_disk'\nzk_address = 'zk'",
            "could undo a switchover",
        ),
        ("site_bind = 'none'", "cannot connect"),
        ("site_bind = 'a,b'", "takes one address"),
        ("site_bind = '61620'", "write HOST or HOST:PORT"),
        ("stomp = '127.0.0.1:61620'", "use the same port"),
        ("site_bind = 'a'\nsite_peers = 'a'", "this node's site_bind"),
        ("site_peers = 'a,a:61620'", "twice"),
        ("site_peers = 'a:1;b:1'", "with commas"),
        ("site_peers = 'a,'", "is not an address"),
        ("site_peers = 'None'", "only `none`"),
        ("site_peers = 'a:0'", "cannot be dialed"),
        ("site_peers = '0.0.0.0:1'", "cannot be dialed"),
        ("site_peers = 'ssl://a:1'", "site_tls selects TLS"),
        ("[site]\nname = 'a'", "top-level keys such as site_name"),
    ] {
        let refusal = load(text).unwrap_err();
        assert!(refusal.contains(expected), "{text}: {refusal}");
    }
}

#[test]
fn every_accepted_address_reads_back_unchanged() {
    const PARTS: [&str; 10] = ["", "tcp://", "a", "7", ":", "[", "]", "::1", " ", "é"];
    let mut accepted = 0;
    for number in 0..100_000 {
        let text = [1, 10, 100, 1_000, 10_000]
            .map(|unit| PARTS[number / unit % 10])
            .concat();
        if let Ok(address) = text.parse::<SiteAddress>() {
            assert_eq!(address.to_string().parse(), Ok(address), "{text}");
            accepted += 1;
        }
    }
    assert!(accepted > 100);
}
