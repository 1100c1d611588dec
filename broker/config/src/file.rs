//! Reading a configuration file, so that what is wrong is shown where it stands.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::activemq::{self, Purpose, UNCONVERTED};
use super::hints::{key_for, misplaced_character, same_name};
use super::image;
use super::issuer::{self, ISSUER};
use super::keys::{KEYS, Keys};
use super::network::table::{self as network, NETWORK};
use super::origin::{Line, Lines, Origin, Origins};
use super::permission::{self, PERMISSION};
use super::policy::{ACTIVEMQ_NAMES, POLICY, SETTINGS};
use super::quota::{self, QUOTA};
use super::refusal::Refusal;
use super::text::{BOM, TextError, comments, decode_text, read_bytes};
use super::user_table::{self, USER};
use super::value::{closest, is_secret_problem};

/// No configuration is longer; a wrong path may be a huge file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Each kind of table with its settings.
const TABLES: [(&str, &[&str]); 6] = [
    (POLICY, SETTINGS),
    (PERMISSION, permission::SETTINGS),
    (QUOTA, quota::SETTINGS),
    (USER, user_table::SETTINGS),
    (ISSUER, issuer::SETTINGS),
    (NETWORK, network::SETTINGS),
];

/// Reads a file for a command that talks to a broker, and notes where each of its keys stands.
pub(super) fn read(path: &Path, origins: &mut Origins) -> Result<Keys, Refusal> {
    read_for(Purpose::Tool, path, origins)
}

/// Reads a TOML file or an `activemq.xml`.
pub(super) fn read_for(
    purpose: Purpose<'_>,
    path: &Path,
    origins: &mut Origins,
) -> Result<Keys, Refusal> {
    let path = &activemq::configuration_path(path);
    let unreadable = |problem: TextError| {
        let place = path.display().to_string();
        Refusal::new(place, format!("cannot read the configuration: {problem}"))
            .cure(problem.hint_or("pass --config a TOML file that this user can read"))
    };
    let bytes = read_bytes(path, activemq::FILE_BYTES_MAX).map_err(unreadable)?;
    if activemq::is_xml(path, &bytes) {
        return activemq::read(purpose, &bytes, path, origins);
    }
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(unreadable(TextError::TooLarge(FILE_BYTES_MAX)));
    }
    let text = decode_text(&bytes, comments::toml).map_err(unreadable)?;
    if let Purpose::Serve {
        given, warnings, ..
    } = purpose
        && image::is_in_use()
    {
        let file = parse(&text, path, &mut Origins::default())?;
        warnings.extend(image::yield_to(&file, given, origins));
    }
    parse(&text, path, origins)
}

pub(super) fn parse(text: &str, path: &Path, origins: &mut Origins) -> Result<Keys, Refusal> {
    // An application may embed the content of a file with `include_str!`.
    let text = text.trim_start_matches(BOM);
    if text.trim_start().starts_with('<') {
        let problem = "this text is XML, but TOML is expected".to_owned();
        return Err(Refusal::new(path.display().to_string(), problem).cure(
            "pass an activemq.xml as a file, or convert it with `replicamq config convert`",
        ));
    }
    let locate = |line| Origin::File {
        path: path.to_owned(),
        line,
    };
    parse_located(&Keys::without_repeated_lines(text), &locate, origins)
}

impl Keys {
    /// The keys that a configuration file sets, without defaults. The files that they name are not opened.
    pub fn read(path: &Path) -> Result<Self, Refusal> {
        read(path, &mut Origins::default())
    }

    /// Empties each line above the first table that sets a key a second time in the same words, as an appending script does.
    pub fn without_repeated_lines(text: &str) -> String {
        let (mut seen, mut is_above_tables) = (BTreeSet::new(), true);
        let lines = text.split('\n').map(|line| {
            is_above_tables &= !line.trim_start().starts_with('[');
            let is_setting =
                || DeTable::parse(line.trim_end()).is_ok_and(|it| !it.get_ref().is_empty());
            if is_above_tables && !seen.insert(line) && is_setting() {
                ""
            } else {
                line
            }
        });
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// `locate` gives the origin of a line, which is in another file if the text was generated.
pub(super) fn parse_located(
    text: &str,
    locate: &dyn Fn(Line) -> Origin,
    origins: &mut Origins,
) -> Result<Keys, Refusal> {
    let lines = Lines::of(text);
    let place = |span: Range<usize>| locate(lines.at(span));
    let broken = |error: &toml::de::Error| {
        let line = Line::at(text, error.span().unwrap_or(0..0));
        let problem = if line.is_secret() && !is_secret_problem(error.message()) {
            "invalid secret: it must be a quoted string, after `=`".to_owned()
        } else {
            in_words(error.message())
        };
        Refusal::at(&locate(line), problem)
    };
    let table = DeTable::parse(text).map_err(|error| {
        lookalike_refusal(text, locate, &error).unwrap_or_else(|| broken(&error))
    })?;
    for (key, value) in table.get_ref() {
        let name: &str = key.get_ref();
        if name == UNCONVERTED {
            let problem =
                "parts of the activemq.xml behind this file were not converted".to_owned();
            return Err(Refusal::at(&place(key.span()), problem).cure(&format!(
                "deal with each item of `{UNCONVERTED}`, then delete the key"
            )));
        }
        // `user = "…"` is more likely the misplaced setting of a [[network]].
        if let Some(&(kind, settings)) = TABLES.iter().find(|(kind, _)| *kind == name)
            && !(kind == USER && value.get_ref().is_str())
        {
            let note = |at| origins.note_table(kind, at);
            check_tables(kind, settings, value, place, note)?;
            continue;
        }
        match KEYS.iter().find(|(known, _)| *known == name) {
            Some((known, _)) => origins.note_file(known, place(key.span())),
            None => return Err(unknown(name, value.get_ref(), &place(key.span()))),
        }
    }
    toml::from_str(text).map_err(|error| broken(&error))
}

/// Explains a syntax error by a character on its line that only looks like TOML, if there is one.
pub(super) fn lookalike_refusal(
    text: &str,
    locate: &dyn Fn(Line) -> Origin,
    error: &toml::de::Error,
) -> Option<Refusal> {
    let mut line = Line::at(text, error.span()?);
    let (column, name, hint) = misplaced_character(text.lines().nth(line.number - 1)?)?;
    (line.from, line.to) = (column, column + 1);
    let problem = format!("column {} has {name}", column + 1);
    Some(Refusal::at(&locate(line), problem).cure(hint))
}

/// The policy setting that an ActiveMQ name stands for.
fn setting_for(name: &str) -> Option<&'static str> {
    ACTIVEMQ_NAMES.iter().find_map(|(setting, others)| {
        let mut names = others.split_whitespace().chain([*setting]);
        names
            .any(|other| same_name(name, other))
            .then_some(*setting)
    })
}

/// Notes the position of each `[[kind]]` table, and refuses unknown settings.
pub(super) fn check_tables(
    kind: &str,
    known: &[&'static str],
    value: &Spanned<DeValue<'_>>,
    place: impl Fn(Range<usize>) -> Origin,
    mut note: impl FnMut(Origin),
) -> Result<(), Refusal> {
    let no_table = |span| {
        Refusal::at(&place(span), format!("{kind} must be an array of tables")).cure(&format!(
            "write [[{kind}]], with two brackets, above the settings of each {kind}"
        ))
    };
    let DeValue::Array(tables) = value.get_ref() else {
        return Err(no_table(value.span()));
    };
    for table in tables {
        let DeValue::Table(settings) = table.get_ref() else {
            return Err(no_table(table.span()));
        };
        for key in settings.keys() {
            let name: &str = key.get_ref();
            if !known.contains(&name) {
                return Err(unknown_setting(kind, known, name, &place(key.span())));
            }
        }
        note(place(table.span()));
    }
    Ok(())
}

fn unknown_setting(kind: &str, known: &[&'static str], name: &str, place: &Origin) -> Refusal {
    let is_key = KEYS.iter().any(|(key, _)| *key == name);
    let aliases = [network::setting_for(name), setting_for(name)];
    let alias = aliases.into_iter().flatten().find(|it| known.contains(it));
    let cure = match alias.or_else(|| closest(name, known)) {
        _ if is_key => {
            format!("`{name}` is a top-level key: move it above the first [[{kind}]]")
        }
        Some(near) => format!("did you mean `{near}`?"),
        None if same_name(name, "discovery_uri") => {
            format!("set `discovery_uri` above the first [[{kind}]]")
        }
        None if let Some(setting) = setting_for(name) => {
            format!("set `{setting}` in a [[policy]] table")
        }
        None => format!("use {}", known.join(", ")),
    };
    Refusal::at(place, format!("unknown {kind} setting `{name}`")).cure(&cure)
}

fn unknown(name: &str, value: &DeValue<'_>, place: &Origin) -> Refusal {
    let names = KEYS
        .iter()
        .map(|(name, _)| *name)
        .chain([POLICY, PERMISSION, QUOTA, NETWORK, ISSUER]);
    let names: Vec<&str> = names.collect();
    // A dotted name, such as wireFormat.maxFrameSize, is a table with one key.
    let dotted = value.as_table().filter(|table| table.len() == 1);
    let inner = dotted.and_then(|table| table.keys().next());
    let inner = inner.and_then(|inner| {
        let inner: &str = inner.get_ref();
        key_for(inner).filter(|key| *key != inner)
    });
    let known = key_for(name).or(inner);
    if let (None, Some(setting)) = (known, setting_for(name)) {
        return Refusal::at(place, format!("unknown key `{name}`"))
            .cure(&format!("set `{setting}` in a [[policy]] table"));
    }
    let cure = match (known.or_else(|| closest(name, &names)), value) {
        _ if name == "site" => "use top-level keys such as site_name and site_role".to_owned(),
        (Some(near), _) => format!("did you mean `{near}`?"),
        (None, _) if let Some(setting) = network::setting_for(name) => {
            format!("set `{setting}` in a [[network]] table")
        }
        (None, DeValue::Table(_)) => {
            "only [[policy]], [[permission]], [[quota]] and [[network]] sections are supported: put all other keys at the top level".to_owned()
        }
        (None, _) => "see `replicamq serve --help` for the keys".to_owned(),
    };
    Refusal::at(place, format!("unknown key `{name}`")).cure(&cure)
}

/// serde's words for Rust's types, in a user's.
pub(super) fn in_words(message: &str) -> String {
    message
        .replace(
            "expected u32",
            "expected a whole number from 0 to 4294967295",
        )
        .replace("expected i64", "expected a whole number")
        .replace("expected u64", "expected a whole number from 0")
        .replace("expected a boolean", "expected true or false")
        .replace("expected f64", "expected a number")
        .replace("expected path string", "expected a path in quotes")
        .replace("expected a string", "expected text in quotes")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str) -> String {
        let mut origins = Origins::default();
        parse(text, Path::new("node.toml"), &mut origins)
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn a_file_is_read_and_its_lines_noted() {
        let mut origins = Origins::default();
        let text =
            "# ours\nreplicas = 3\nzk_session_timeout = \"2s\"\nframe_bytes_max = \"1MiB\"\n";
        let keys = parse(text, Path::new("node.toml"), &mut origins).unwrap();
        assert_eq!(keys.replicas, Some(3));
        assert_eq!(keys.zk_session_timeout.unwrap().as_ms(), 2_000);
        assert_eq!(keys.frame_bytes_max.unwrap().0, 1 << 20);
        assert_eq!(origins.of("replicas").to_string(), "node.toml:2");
        assert_eq!(*origins.of("weight"), Origin::Default);
    }

    #[test]
    fn carets_stand_under_the_error_in_a_terminal() {
        for (line, shown, carets) in [
            ("\"队列\" = 1", "\"队列\" = 1", "^^^^^^"),
            ("node = \"队列\" x", "node = \"队列\" x", "              ^"),
            (
                "node = \"e\u{301}\" x",
                "node = \"e\u{301}\" x",
                "           ^",
            ),
            ("weight ＝ 1", "weight ＝ 1", "       ^^"),
            ("weight\u{200b} = 1", "weight\u{200b} = 1", "      ^"),
            ("\twieght = 1", "    wieght = 1", "    ^^^^^^"),
        ] {
            let error = refused(line);
            let lines: Vec<&str> = error.lines().skip(1).take(2).collect();
            assert_eq!(lines, [format!("  1 | {shown}"), format!("    | {carets}")]);
        }
    }

    #[test]
    fn a_misspelt_key_is_refused_with_its_line_and_the_right_one() {
        assert_eq!(
            refused("replicas = 3\nwieght = 5\n"),
            "node.toml:2: unknown key `wieght`\n  2 | wieght = 5\n    | ^^^^^^\n  hint: did you mean `weight`?"
        );
        assert!(refused("zkAddress = \"a:1\"").contains("did you mean `zk_address`?"));
        assert!(refused("[broker]\nx = 1").contains(
            "only [[policy]], [[permission]], [[quota]] and [[network]] sections are supported"
        ));
        assert!(refused("colour = 1").contains("see `replicamq serve --help`"));
    }

    #[test]
    fn a_wrong_type_is_refused_with_its_line() {
        assert_eq!(
            refused("\nreplicas = \"three\"\n"),
            "node.toml:2: invalid type: string \"three\", expected a whole number from 0 to 4294967295\n  2 | replicas = \"three\"\n    |            ^^^^^^^"
        );
        assert!(refused("stomp = 61613").contains(
            "invalid type: integer `61613`, expected an address such as \"tcp://127.0.0.1:61613\", or \"none\""
        ));
        assert!(refused("weight = -1").contains("node.toml:1: invalid value: integer `-1`"));
        assert!(refused("bind = \"0.0.0.0\"").contains(
            "`0.0.0.0` is not an address: the port is missing; use the form tcp://127.0.0.1:61613"
        ));
        let bare = refused("lease = 500");
        assert!(bare.contains("use \"500s\" or \"500ms\""), "{bare}");
        assert!(refused("heartbeat = \"often\"").contains("`often` is not a duration"));
    }

    #[test]
    fn what_is_not_toml_is_refused_with_its_line() {
        let refusal = refused("replicas = 3\nbind tcp://0.0.0.0:61619\n");
        assert!(refusal.starts_with("node.toml:2: "), "{refusal}");
        let twice = refused("weight = 1\nweight = 2\n");
        assert!(twice.starts_with("node.toml:2: duplicate key"), "{twice}");
        let thrice = refused("weight = 1\nweight = 1\nweight = 2\n");
        assert!(thrice.starts_with("node.toml:3: duplicate key"), "{thrice}");
        let in_table = refused("[[user]]\nname = 'a'\n[[user]]\nname = 'b'\nname = 'a'\n");
        assert!(
            in_table.starts_with("node.toml:5: duplicate key"),
            "{in_table}"
        );
    }

    #[test]
    fn a_policy_that_cannot_be_is_refused_with_its_line() {
        assert_eq!(
            refused("[[policy]]\nqueue = \"a\"\nredelivery_max = 1\n"),
            "node.toml:3: unknown policy setting `redelivery_max`\n  3 | redelivery_max = 1\n    | ^^^^^^^^^^^^^^\n  hint: did you mean `redeliveries_max`?"
        );
        for (text, said) in [
            ("weight = 2", "move it above the first [[policy]]"),
            ("colour = 1", "hint: use queue, topic, redeliveries_max, "),
            ("redeliveries_max = \"x\"", "expected a whole number"),
            (
                "redeliveries_max = -2",
                "write 0 or more, or -1 for no limit",
            ),
            ("redelivery_delay = 5", "has no unit"),
            ("redelivery_backoff = 0.5", "use a factor from 1 to 100"),
            ("redelivery_spread = 15", "a percentage such as"),
            ("redelivery_spread = \"101%\"", "\"0%\" to \"100%\""),
            (
                "queue = 1",
                "expected a name in quotes, such as \"orders.>\"",
            ),
            (
                "queue = \"a.>.b\"",
                "`a.>.b`: the wildcard > must be the last segment",
            ),
            ("queue = \"/queue/a\"", "write \"a\""),
            ("topic = \"\"", "`>` to match all destinations"),
        ] {
            let refusal = refused(&format!("[[policy]]\n{text}"));
            assert!(refusal.starts_with("node.toml:2: "), "{refusal}");
            assert!(refusal.contains(said), "{refusal}");
        }
        for text in ["[policy]\nqueue = \"a\"", "policy = 1", "policy = [1]"] {
            let refusal = refused(text);
            assert!(refusal.starts_with("node.toml:1: "), "{refusal}");
            assert!(refusal.contains("write [[policy]], with two"), "{refusal}");
        }
    }

    #[test]
    fn a_file_without_an_end_is_not_read_to_it() {
        let mut origins = Origins::default();
        let endless = read(Path::new("/dev/zero"), &mut origins).unwrap_err();
        assert!(
            endless.to_string().contains("the file is larger than"),
            "{endless}"
        );
        let missing = read(Path::new("/nonexistent.toml"), &mut origins).unwrap_err();
        assert_eq!(
            missing.to_string(),
            "/nonexistent.toml: cannot read the configuration: No such file or directory (os error 2)\n  hint: pass --config a TOML file that this user can read"
        );
    }

    #[test]
    fn a_badly_written_secret_is_not_repeated() {
        let refusal = refused("security_token = 1234567890");
        assert!(refusal.starts_with("node.toml:1: "), "{refusal}");
        assert!(refusal.contains("it must be a quoted string"), "{refusal}");
        assert!(!refusal.contains("1234567890"), "{refusal}");
    }
}
