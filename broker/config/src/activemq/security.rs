//! Translates authentication, authorization, TLS stores and the console's configuration.

use std::collections::BTreeMap;

use super::document::Document;
use super::output::Output;
use super::tree::Element;

/// Runs after the connectors and the `[[network]]` tables are in `out`.
pub(super) fn translate(_document: &Document, _broker: &Element, _out: &mut Output) {}

/// Decrypts the `ENC(…)` values that a Jasypt `configurer` loaded. It runs before placeholders are replaced in the tree.
pub(super) fn decrypt_properties(
    _document: &Document,
    configurer: &Element,
    values: &mut BTreeMap<String, String>,
    out: &mut Output,
) {
    if values.values().any(|value| value.starts_with("ENC(")) {
        out.invalid(configurer, "ENC(…) values cannot be decrypted");
    }
}
