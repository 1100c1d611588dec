//! The delimiters of placeholders, which each placeholder configurer may choose.

use super::tree::Element;

pub(super) const DELIMITER_BYTES_MAX: usize = 64;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Syntax {
    prefix: String,
    suffix: String,
    /// Precedes a default value. Empty if there are no defaults.
    separator: String,
}

impl Default for Syntax {
    fn default() -> Self {
        Self {
            prefix: "${".to_owned(),
            suffix: "}".to_owned(),
            separator: ":".to_owned(),
        }
    }
}

impl Syntax {
    /// `None` if a delimiter is too long, or the prefix or suffix is empty.
    pub(super) fn of(configurer: &Element) -> Option<Self> {
        let read = |name: &str, default: String| {
            let text = configurer.peek(name).map_or(default, |it| it.value.clone());
            (text.len() <= DELIMITER_BYTES_MAX).then_some(text)
        };
        let standard = Self::default();
        Some(Self {
            prefix: read("placeholderPrefix", standard.prefix).filter(|it| !it.is_empty())?,
            suffix: read("placeholderSuffix", standard.suffix).filter(|it| !it.is_empty())?,
            separator: read("valueSeparator", standard.separator)?,
        })
    }

    /// Whether placeholders are written `${…}`, with any separator.
    pub(super) fn is_standard(&self) -> bool {
        self.prefix == "${" && self.suffix == "}"
    }

    /// The text before the first placeholder, and that placeholder. The standard syntax also finds `#{…}`.
    pub(super) fn find<'t>(&self, text: &'t str) -> Option<(&'t str, &'t str)> {
        let start = if self.is_standard() {
            text.as_bytes()
                .windows(2)
                .position(|pair| matches!(pair, [b'$' | b'#', b'{']))?
        } else {
            text.find(&self.prefix)?
        };
        let (before, rest) = text.split_at(start);
        let length = self.find_unnested(&rest[self.prefix.len()..], &self.suffix)?;
        Some((
            before,
            &rest[..self.prefix.len() + length + self.suffix.len()],
        ))
    }

    /// The text between the delimiters of a placeholder that `find` returned.
    pub(super) fn inner<'t>(&self, placeholder: &'t str) -> &'t str {
        &placeholder[self.prefix.len()..placeholder.len() - self.suffix.len()]
    }

    /// The placeholder in the standard syntax, in which later stages recognize it as undefined.
    pub(super) fn standardize(&self, placeholder: &str) -> String {
        if self.is_standard() {
            return placeholder.to_owned();
        }
        format!("${{{}}}", self.inner(placeholder).replace(['{', '}'], ""))
    }

    /// The name and the default value.
    pub(super) fn split<'t>(&self, inner: &'t str) -> (&'t str, Option<&'t str>) {
        match self.find_unnested(inner, &self.separator) {
            Some(at) if !self.separator.is_empty() => {
                (&inner[..at], Some(&inner[at + self.separator.len()..]))
            }
            _ => (inner, None),
        }
    }

    fn find_unnested(&self, text: &str, wanted: &str) -> Option<usize> {
        let has_braces = self.prefix.ends_with('{') && self.suffix == "}";
        let opening = if has_braces { "{" } else { &self.prefix };
        let mut depth = 0_usize;
        let mut rest = text;
        while depth > 0 || !rest.starts_with(wanted) {
            rest = if let Some(after) = rest.strip_prefix(&self.suffix) {
                depth = depth.saturating_sub(1);
                after
            } else if let Some(after) = rest.strip_prefix(opening) {
                depth += 1;
                after
            } else {
                &rest[rest.chars().next()?.len_utf8()..]
            };
        }
        Some(text.len() - rest.len())
    }
}
