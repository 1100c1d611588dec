//! Translates startup destinations, virtual destinations and the plugins that change how messages are routed.

use super::document::Document;
use super::output::Output;
use super::tree::Element;

/// Runs after the `[[policy]]` tables of `destinationPolicy` are in `out`.
pub(super) fn translate(_document: &Document, _broker: &Element, _out: &mut Output) {}
