//! Reduces the cause of a dead letter to a template, so that causes which differ only in ids and numbers are one group.

/// The property that holds the cause.
pub(super) const CAUSE: &str = "dlqDeliveryFailureCause";

/// Only this much of a cause is compared. The rest is typically a stack trace.
const COMPARED_BYTES_MAX: usize = 512;

/// The literal parts of a cause. Any text may stand between two of them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Template(Vec<String>);

impl Template {
    pub(super) fn of(cause: &str) -> Self {
        let (compared, rest) = cause.split_at(cause.floor_char_boundary(COMPARED_BYTES_MAX));
        let mut template = Self(vec![String::new()]);
        let is_in_word = |one: char| one.is_ascii_alphanumeric() || "-_:.".contains(one);
        for word in runs(compared, is_in_word) {
            if word.starts_with("ID:") {
                template.skip();
                continue;
            }
            for token in runs(word, |one| one.is_ascii_alphanumeric() || one == '-') {
                template.add(token);
            }
        }
        if !rest.is_empty() {
            template.skip();
        }
        template
    }

    /// A UUID, a hash or a random key varies as a whole; of another token only the digits do.
    fn add(&mut self, token: &str) {
        let parts = || runs(token, |one| one.is_ascii_digit());
        let is_number = |part: &str| part.starts_with(|one: char| one.is_ascii_digit());
        let is_hex = token
            .bytes()
            .all(|one| one.is_ascii_hexdigit() || one == b'-');
        if parts().filter(|part| is_number(part)).count() > usize::from(!is_hex) {
            return self.skip();
        }
        for part in parts() {
            match self.0.last_mut() {
                Some(literal) if !is_number(part) => literal.push_str(part),
                _ => self.skip(),
            }
        }
    }

    fn skip(&mut self) {
        if self.0.len() == 1 || self.0.last().is_some_and(|last| !last.is_empty()) {
            self.0.push(String::new());
        }
    }

    /// A template with less literal text matches more.
    pub(super) fn literal_bytes(&self) -> usize {
        self.0.iter().map(String::len).sum()
    }

    /// Agrees with [`Self::condition`].
    pub(super) fn matches(&self, cause: &str) -> bool {
        let [first, between @ .., last] = &self.0[..] else {
            return self.0[0] == cause;
        };
        let mut rest = cause.strip_prefix(first.as_str());
        for literal in between {
            rest = rest.and_then(|rest| Some(rest.split_once(literal.as_str())?.1));
        }
        rest.is_some_and(|rest| rest.ends_with(last.as_str()))
    }

    /// The selector for the causes that match.
    pub(super) fn condition(&self) -> String {
        if let [literal] = &self.0[..] {
            return format!("{CAUSE} = {}", quoted(literal));
        }
        let escape = |one: &String| one.replace('!', "!!").replace('%', "!%").replace('_', "!_");
        let literals: Vec<String> = self.0.iter().map(escape).collect();
        let mut condition = format!("{CAUSE} LIKE {}", quoted(&literals.join("%")));
        if condition.contains('!') {
            condition.push_str(" ESCAPE '!'");
        }
        condition
    }

    /// The cause with `*` for the parts that vary.
    pub(super) fn text(&self) -> String {
        self.0.join("*")
    }
}

/// A string literal of the selector language.
pub(super) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Splits a text wherever `class` changes.
fn runs(mut text: &str, class: impl Fn(char) -> bool) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let first = class(text.chars().next()?);
        let end = text.find(|one| class(one) != first).unwrap_or(text.len());
        let run;
        (run, text) = text.split_at(end);
        Some(run)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_numbers_vary() {
        for (cause, template) in [
            ("expired", "expired"),
            ("Delivery[7] exceeds limit:6", "Delivery[*] exceeds limit:*"),
            (
                "duplicate of ID:host-4242-17:1:1:1:9, dropped",
                "duplicate of *, dropped",
            ),
            ("no user fadebeef-abcd-4bad-8ace-decafbadface", "no user *"),
            (
                "Http2Exception: order-17 key=x7Gh2k",
                "Http*Exception: order-* key=*",
            ),
            ("42", "*"),
        ] {
            assert_eq!(Template::of(cause).text(), template);
            assert!(Template::of(cause).matches(cause), "{cause}");
        }
    }
}
