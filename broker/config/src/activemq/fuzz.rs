//! The fuzz target for `activemq.xml`. It reads no files.

use std::path::Path;

use super::report::{Effect, printable};
use super::{Context, UNCONVERTED, convert_bytes};
use crate::origin::Origins;

/// A file is refused with its name, or it converts to valid TOML, which a broker refuses exactly if it refuses the XML.
pub fn activemq_xml(data: &[u8]) {
    let path = Path::new("/conf/activemq.xml");
    let conversion = match convert_bytes(data, path, &Context::isolated(false)) {
        Ok(conversion) => conversion,
        Err(refusal) => return assert!(refusal.to_string().starts_with("/conf/activemq.xml")),
    };
    let table: toml::Table = conversion.toml().parse().expect("the output is TOML");
    assert_eq!(table["compatibility"].as_str(), Some("activemq"));
    let is_refused = conversion.check(path, Effect::StopsUnlessWaived).is_err();
    assert_eq!(table.contains_key(UNCONVERTED), is_refused);
    assert!(
        conversion
            .report()
            .lines()
            .all(|line| printable(line) == line)
    );
    if let Err(refusal) = conversion.keys(&mut Origins::default()) {
        assert!(
            refusal.to_string().starts_with("/conf/activemq.xml:"),
            "{refusal}"
        );
    }
}

#[test]
fn the_corpus_passes() {
    replicamq_fuzzing::replay("activemq_xml", activemq_xml);
}
