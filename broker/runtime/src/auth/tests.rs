//! Logins against real files. Certificates and LDAP are tested with real servers in `tests/admin_py`.

use std::fs;

use futures::future::join_all;
use password_auth::generate_hash;
use replicamq_config::Authentication;
use tempfile::TempDir;

use super::*;

struct Fixture {
    folder: TempDir,
    config: Authentication,
    authenticator: Authenticator,
}

fn credentials(user: &str, password: &str) -> Credentials {
    Credentials {
        user: user.to_owned(),
        password: password.to_owned(),
        ..Credentials::default()
    }
}

impl Fixture {
    fn new(users: &str, passwords: &[u8], groups: &[u8]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, content: &[u8]| {
            fs::write(folder.path().join(name), content).unwrap();
            Some(folder.path().join(name))
        };
        let config = Authentication {
            users_file: file("users", users.as_bytes()),
            users_properties: file("passwords", passwords),
            groups_properties: file("groups", groups),
            failures_max: 4,
            ..Authentication::default()
        };
        Self {
            authenticator: Authenticator::with_sources(Sources::load(&config).unwrap()),
            config,
            folder,
        }
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.folder.path().join(name), content).unwrap();
        self.authenticator.sources().0.files.look_again();
    }

    async fn login(&self, user: &str, password: &str) -> Result<Principal, LoginError> {
        let credentials = credentials(user, password);
        let grant = self.authenticator.authenticate(&credentials).await?;
        Ok((*grant.principal).clone())
    }
}

#[tokio::test]
async fn logins_follow_the_files_and_an_invalid_file_changes_nothing() {
    let hash = generate_hash("secret");
    let users = format!("# ours\n\nshop:{hash}:a,b\n");
    let mut it = Fixture::new(&users, b"shop=old\nguest=", b"c=shop");
    let shop = Ok(Principal::user("shop", ["a", "b", "c"]));
    for _ in 0..2 {
        assert_eq!(it.login("shop", "secret").await, shop);
        for (user, password) in [("shop", "old"), ("guest", ""), ("", ""), ("bar", "secret")] {
            let login = it.login(user, password).await;
            assert_eq!(login, Err(LoginError::Denied), "{user}");
        }
    }
    it.config.anonymous = true;
    it.authenticator.replace(Sources::load(&it.config).unwrap());
    let anonymous = Principal::user("anonymous", ["anonymous"]);
    assert_eq!(it.login("", "").await, Ok(anonymous));
    assert_eq!(it.login("bar", "").await, Err(LoginError::Denied));
    it.write("users", "half a li");
    assert_eq!(it.login("shop", "secret").await, shop);
    it.write("users", &format!("bar:{hash}"));
    assert_eq!(it.login("shop", "secret").await, Err(LoginError::Denied));
    assert!(it.login("bar", "secret").await.unwrap().groups.is_empty());
}

#[tokio::test]
async fn properties_are_read_in_every_common_encoding() {
    let text = "# C:\\users\r\n! note\r\n  jürgen : pä=\\\r\n   ss#\r\n";
    let utf16 = format!("\u{feff}{text}");
    for passwords in [
        text.into(),
        format!("\u{feff}{text}").into(),
        text.replace("\r\n", "\r").into(),
        text.replace('ü', "\\u00fc").replace('ä', "\\u00E4").into(),
        text.chars().map(|c| u8::try_from(c).unwrap()).collect(),
        utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        utf16.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ] {
        let passwords: Vec<u8> = passwords;
        let it = Fixture::new("", &passwords, "a=x, jürgen \nb=jürgenx".as_bytes());
        let expected = Ok(Principal::user("jürgen", ["a"]));
        assert_eq!(
            it.login("jürgen", "pä=ss#").await,
            expected,
            "{passwords:?}"
        );
    }
}

#[tokio::test]
async fn a_last_line_that_ends_with_a_backslash_counts() {
    let it = Fixture::new("", b"shop=secret", b"orders=shop,\\");
    let expected = Ok(Principal::user("shop", ["orders"]));
    assert_eq!(it.login("shop", "secret").await, expected);
}

#[test]
fn doubtful_groups_get_one_warning() {
    for (groups, is_strict, warning) in [
        (&b"\norders=\"shop,ann\""[..], false, "line 2 has quotes"),
        (b"orders=shop,'ann'", true, "line 1 has quotes"),
        (
            b"orders=\xe7\xe0\xea\xe0\xe7\xfb",
            true,
            "may be windows-1251",
        ),
        (b"\xef\xbb\xbf#\na=\xe4", true, "line 2 may not match"),
    ] {
        let mut it = Fixture::new("", b"shop=secret", b"");
        fs::write(it.folder.path().join("groups"), groups).unwrap();
        it.config.strict_properties = is_strict;
        let mut warnings = Vec::new();
        Files::read(&it.config, &mut warnings).unwrap();
        assert!(
            matches!(&warnings[..], [only] if only.contains(warning)),
            "{warnings:?}"
        );
    }
}

#[test]
fn quotes_in_a_realm_file_get_a_warning() {
    let mut it = Fixture::new("", b"shop=secret", b"");
    it.write("realm", "a: \"x\", admins\nb: x\", admins\nc: 'x, admins'");
    it.config.console.realm = Some(it.folder.path().join("realm"));
    let mut warnings = Vec::new();
    Files::read(&it.config, &mut warnings).unwrap();
    let is_named = |line| {
        warnings
            .concat()
            .contains(&format!("line {line} has quotes"))
    };
    assert_eq!([1, 2, 3].map(is_named), [true, false, true]);
}

#[test]
fn a_byte_order_mark_pads_the_first_name_of_a_users_file() {
    let hash = "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$c2FsdHNhbHRzYWx0c2FsdA";
    let it = Fixture::new(&format!("\u{feff}shop:{hash}:a\nshop:{hash}:b"), b"", b"");
    let files = Files::read(&it.config, &mut Vec::new()).unwrap();
    assert_eq!(files.principal("shop"), Principal::user("shop", ["b"]));
}

#[test]
fn unusable_properties_are_rejected_without_their_passwords() {
    let it = Fixture::new("", b"", b"");
    for (text, problem) in [
        ("\na=ENC(hunter2)", "line 2 has a password that Jasypt"),
        ("a=\\uhunter2", "line 1 has an invalid \\u escape"),
        ("a\0=\0b\0", "UTF-16"),
    ] {
        it.write("passwords", text);
        let error = Sources::load(&it.config).err().unwrap().to_string();
        assert!(
            error.contains(problem) && !error.contains("hunt"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn concurrent_guesses_cannot_exceed_the_limit() {
    let it = Fixture::new("", b"shop=secret", b"");
    let guesses: Vec<String> = (0..50).map(|number| number.to_string()).collect();
    join_all(guesses.iter().map(|guess| it.login("shop", guess))).await;
    let failures = it.authenticator.throttle().failures();
    assert_eq!((failures.denied, failures.throttled), (4, 46));
    let login = it.login("shop", "secret").await;
    assert!(matches!(login, Err(LoginError::Throttled(_))));
}

#[tokio::test]
async fn a_mass_reconnect_succeeds_beside_clients_with_an_outdated_password() {
    let passwords = (0..200).map(|number| format!("user{number}=secret\n"));
    let passwords = passwords.collect::<Vec<_>>().concat();
    let it = Fixture::new("", passwords.as_bytes(), b"");
    let names: Vec<String> = (0..1_000).map(|it| format!("user{}", it % 200)).collect();
    let outdated = join_all((0..500).map(|_| it.login("user0", "outdated")));
    let valid = join_all(names.iter().map(|name| it.login(name, "secret")));
    let (outdated, valid) = tokio::join!(outdated, valid);
    assert!(outdated.iter().all(|it| *it == Err(LoginError::Denied)));
    assert!(valid.iter().all(Result::is_ok));
}

#[tokio::test]
async fn a_recheck_sees_changed_groups_changed_passwords_and_removal() {
    let it = Fixture::new("", b"shop=secret", b"a=shop");
    let authenticator = &it.authenticator;
    let shop = credentials("shop", "secret");
    let grant = authenticator.login(&shop).await.unwrap();
    let (_, fingerprint) = authenticator.look_up("shop").await.unwrap();
    it.write("groups", "other=shop");
    let moved = Arc::new(Principal::user("shop", ["other"]));
    assert_eq!(
        authenticator.recheck(&grant).await.unwrap().principal,
        moved
    );
    assert_eq!(
        authenticator.look_up("shop").await,
        Some((moved, fingerprint))
    );
    it.write("passwords", "shop=a new secret");
    let ended = authenticator.recheck(&grant).await.unwrap_err();
    assert_eq!(ended, "the password was changed");
    assert_ne!(authenticator.look_up("shop").await.unwrap().1, fingerprint);
    it.write("passwords", "");
    let ended = authenticator.recheck(&grant).await.unwrap_err();
    assert_eq!(ended, "the user was removed");
    assert_eq!(authenticator.look_up("shop").await, None);
}
