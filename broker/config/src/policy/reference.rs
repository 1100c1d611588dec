//! The `[[policy]]` settings as rows of the configuration reference.

use super::{DOCUMENTED, OF_ONE_KIND};

pub(super) struct Setting {
    pub(super) name: &'static str,
    /// A TOML value.
    pub(super) default: &'static str,
    pub(super) description: &'static str,
    /// The corresponding names in `activemq.xml`, separated by spaces.
    pub(super) activemq: &'static str,
}

pub const HEADINGS: [&str; 5] = ["Setting", "Default", "For", "Description", "In ActiveMQ"];

pub fn rows() -> impl Iterator<Item = [String; 5]> {
    DOCUMENTED.iter().map(|setting| {
        let kind = OF_ONE_KIND.iter().find(|(name, _)| *name == setting.name);
        let activemq = setting.activemq.split_whitespace();
        let activemq: Vec<String> = activemq.map(|name| format!("`{name}`")).collect();
        [
            format!("`{}`", setting.name),
            format!("`{}`", setting.default),
            kind.map_or("both".to_owned(), |(_, kind)| format!("{}s", kind.as_str())),
            setting.description.trim().to_owned(),
            activemq.join(", "),
        ]
    })
}

#[test]
fn the_documented_defaults_are_the_real_ones() {
    use replicamq_core::Policies;

    use super::Table;

    let lines: Vec<String> = DOCUMENTED
        .iter()
        .map(|setting| format!("{} = {}", setting.name, setting.default))
        .collect();
    let table: Table = toml::from_str(&lines.join("\n")).unwrap();
    assert_eq!(
        Policies::for_all(&table.settings()),
        super::tests::written_defaults()
    );
}
