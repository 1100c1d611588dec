//! Distinguished names, in the forms that Java, OpenSSL and LDAP servers print.
//!
//! Two names are equal if they have the same attributes in the same order. The spelling of attribute types, quoting and
//! blanks around separators do not count. The case of values does.

use std::fmt;
use std::iter::Peekable;
use std::str::{Chars, FromStr};

use encoding_rs::UTF_16BE;

use crate::text::{Charset, decode_latin1};

const COMMON_NAME: &str = "CN";

/// Each attribute type's OID and keywords. The first keyword is the one that Java prints.
const TYPES: [(&str, &[&str]); 16] = [
    ("2.5.4.3", &[COMMON_NAME, "COMMONNAME"]),
    ("2.5.4.4", &["SURNAME", "SN"]),
    ("2.5.4.5", &["SERIALNUMBER"]),
    ("2.5.4.6", &["C"]),
    ("2.5.4.7", &["L"]),
    ("2.5.4.8", &["ST", "S"]),
    ("2.5.4.9", &["STREET"]),
    ("2.5.4.10", &["O"]),
    ("2.5.4.11", &["OU"]),
    ("2.5.4.12", &["T", "TITLE"]),
    ("2.5.4.42", &["GIVENNAME", "GN"]),
    ("2.5.4.43", &["INITIALS"]),
    ("2.5.4.46", &["DNQ", "DNQUALIFIER"]),
    ("0.9.2342.19200300.100.1.1", &["UID"]),
    ("0.9.2342.19200300.100.1.25", &["DC"]),
    ("1.2.840.113549.1.9.1", &["EMAILADDRESS", "EMAIL", "E"]),
];

/// Types that OpenSSL prints with a keyword, and Java as `OID.` and a number.
const NUMBERED_TYPES: [(&str, &str); 4] = [
    ("2.5.4.13", "DESCRIPTION"),
    ("2.5.4.15", "BUSINESSCATEGORY"),
    ("2.5.4.17", "POSTALCODE"),
    ("2.5.4.97", "ORGANIZATIONIDENTIFIER"),
];

/// A distinguished name, most specific component first. It displays like Java's `getSubjectDN().getName()`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dn(Vec<Vec<Attribute>>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Attribute {
    kind: String,
    value: String,
}

type Cursor<'a> = Peekable<Chars<'a>>;

impl Dn {
    /// The most specific CN.
    pub fn common_name(&self) -> Option<&str> {
        let mut attributes = self.0.iter().flatten();
        let found = attributes.find(|attribute| attribute.kind == COMMON_NAME);
        found.map(|attribute| attribute.value.as_str())
    }

    /// The value of the first component: `admins` in `cn=admins,ou=groups`.
    pub fn first_value(&self) -> &str {
        &self.0[0][0].value
    }

    /// Whether this name is `base` or lies below it. Ignores case, as directories do.
    pub fn is_within(&self, base: &Self) -> bool {
        let folded =
            |components: &[Vec<Attribute>]| Self(components.to_vec()).to_string().to_lowercase();
        let depth = self.0.len().checked_sub(base.0.len());
        depth.is_some_and(|depth| folded(&self.0[depth..]) == folded(&base.0))
    }
}

impl FromStr for Dn {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut cursor = text.chars().peekable();
        let (mut components, mut component) = (Vec::new(), Vec::new());
        loop {
            let kind = kind(&mut cursor)?;
            let value = value(&mut cursor)?;
            component.push(Attribute { kind, value });
            let separator = cursor.next();
            if separator == Some('+') {
                continue;
            }
            component.sort();
            components.push(std::mem::take(&mut component));
            match separator {
                None => return Ok(Self(components)),
                Some(',' | ';') => {}
                Some(other) => return Err(format!("{other:?} follows a quoted value")),
            }
        }
    }
}

fn take_until(cursor: &mut Cursor<'_>, ends: &str) -> String {
    std::iter::from_fn(|| cursor.next_if(|c| !ends.contains(*c))).collect()
}

fn skip_blanks(cursor: &mut Cursor<'_>) {
    while cursor.next_if(char::is_ascii_whitespace).is_some() {}
}

fn kind(cursor: &mut Cursor<'_>) -> Result<String, String> {
    let written = take_until(cursor, "=,;+");
    let upper = written.trim().to_ascii_uppercase();
    let name = upper.trim_start_matches("OID.");
    let is_valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
    if cursor.next() != Some('=') || name.is_empty() || !name.chars().all(is_valid) {
        let written = written.trim();
        return Err(format!("expected TYPE=VALUE, but found {written:?}"));
    }
    let numbered = NUMBERED_TYPES.iter().find(|(_, keyword)| *keyword == name);
    let name = numbered.map_or(name, |(oid, _)| *oid);
    let mut types = TYPES.iter();
    let known = types.find(|(oid, keywords)| *oid == name || keywords.contains(&name));
    Ok(match known {
        Some((_, keywords)) => keywords[0].to_owned(),
        None if name.starts_with(|c: char| c.is_ascii_digit()) => format!("OID.{name}"),
        None => name.to_owned(),
    })
}

/// Stops in front of the separator.
fn value(cursor: &mut Cursor<'_>) -> Result<String, String> {
    skip_blanks(cursor);
    if cursor.next_if_eq(&'#').is_some() {
        return encoded_value(take_until(cursor, ",;+").trim());
    }
    let is_quoted = cursor.next_if_eq(&'"').is_some();
    let ends = if is_quoted { "\"" } else { ",;+" };
    let (mut bytes, mut significant) = (Vec::new(), 0);
    while let Some(c) = cursor.next_if(|c| !ends.contains(*c)) {
        if c == '\\' {
            unescape(cursor, &mut bytes)?;
        } else {
            bytes.extend(c.encode_utf8(&mut [0; 4]).bytes());
        }
        if is_quoted || !c.is_ascii_whitespace() {
            significant = bytes.len();
        }
    }
    if is_quoted {
        cursor.next().ok_or("a quote is not closed")?;
        skip_blanks(cursor);
    }
    bytes.truncate(significant);
    String::from_utf8(bytes).map_err(|_| "escaped bytes are not UTF-8".to_owned())
}

fn unescape(cursor: &mut Cursor<'_>, bytes: &mut Vec<u8>) -> Result<(), String> {
    let first = cursor.next().ok_or("it ends with a backslash")?;
    if first.is_ascii_hexdigit()
        && let Some(second) = cursor.next_if(char::is_ascii_hexdigit)
    {
        bytes.extend(
            hex(&String::from_iter([first, second]))
                .into_iter()
                .flatten(),
        );
    } else {
        bytes.extend(first.encode_utf8(&mut [0; 4]).bytes());
    }
    Ok(())
}

fn hex(digits: &str) -> Option<Vec<u8>> {
    let pairs = (0..digits.len()).step_by(2);
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    pairs.map(byte).collect()
}

/// Decodes a DER string in hexadecimal. A value of another type stays in that form.
fn encoded_value(digits: &str) -> Result<String, String> {
    let invalid = || format!("#{} is not a DER value", digits.escape_debug());
    let der = hex(digits).ok_or_else(invalid)?;
    let (tag, content) = match der.as_slice() {
        [tag, 0..=0x7f, content @ ..]
        | [tag, 0x81, _, content @ ..]
        | [tag, 0x82, _, _, content @ ..] => (*tag, content),
        _ => return Err(invalid()),
    };
    match tag {
        // UTF8String, NumericString, PrintableString, IA5String
        0x0c | 0x12 | 0x13 | 0x16 => String::from_utf8(content.to_vec()).map_err(|_| invalid()),
        // TeletexString, which Java reads as ISO 8859-1
        0x14 => Ok(decode_latin1(content)),
        // BMPString
        0x1e => Charset::Other(UTF_16BE)
            .decode(content.to_vec())
            .ok_or_else(invalid),
        _ => Ok(format!("#{}", digits.to_ascii_lowercase())),
    }
}

impl fmt::Display for Dn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let component = |attributes: &Vec<Attribute>| {
            let shown: Vec<String> = attributes.iter().map(ToString::to_string).collect();
            shown.join(" + ")
        };
        let components: Vec<String> = self.0.iter().map(component).collect();
        f.write_str(&components.join(", "))
    }
}

impl fmt::Display for Attribute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, value } = self;
        let needs_quotes = value.contains(|c| ",+=\n<>#;\\\"".contains(c))
            || value.contains("  ")
            || value.trim() != value;
        if needs_quotes {
            let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
            write!(f, "{kind}=\"{escaped}\"")
        } else {
            write!(f, "{kind}={value}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dn(text: &str) -> Dn {
        text.parse().unwrap()
    }

    #[test]
    fn the_forms_of_java_and_openssl_are_equal() {
        let java = "EMAILADDRESS=a@b.c, CN=Jürgen + UID=j, O=\"Shop, Inc.\", OID.2.5.4.17=1, ST=X";
        for other in [
            java,
            "1.2.840.113549.1.9.1=#16056140622e63,UID=j+CN=Jürgen,O=Shop\\, Inc.,2.5.4.17=#130131,ST=X",
            "emailAddress=a@b.c,CN=J\\C3\\BCrgen+UID=j,O=Shop\\2C Inc.,postalCode=1,ST=X",
            " E = a@b.c ; cn = #1e0c004a00fc007200670065006e + uid=j; o = \"Shop, Inc.\" ; 2.5.4.17=1; S=X ",
        ] {
            assert_eq!(dn(other).to_string(), java);
        }
        assert_eq!(dn(java).common_name(), Some("Jürgen"));
    }

    #[test]
    fn order_case_and_escaped_separators_count() {
        for other in [
            "O=Shop,CN=a",
            "CN=A,O=Shop",
            "CN=a\\, O=Shop",
            "CN=a+O=Shop",
            "CN=a\\ ,O=Shop",
            "CN=a,O=Shop,C=DE",
        ] {
            assert_ne!(dn(other), dn("CN=a,O=Shop"), "{other}");
        }
        assert!(dn("cn=a,OU=Groups,dc=x").is_within(&dn("ou=groups, dc=x")));
        assert!(!dn("cn=a\\,ou=groups,dc=x").is_within(&dn("ou=groups,dc=x")));
    }

    #[test]
    fn malformed_names_are_rejected() {
        for text in [
            "",
            "a",
            "CN=a,",
            "CN=\"a",
            "CN=\"a\"b",
            "CN=a\\",
            "CN=\\ff",
            "CN=#1",
            "/O=x/CN=a",
        ] {
            assert!(text.parse::<Dn>().is_err(), "{text}");
        }
    }
}
