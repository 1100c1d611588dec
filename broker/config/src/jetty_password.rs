//! The forms in which Jetty's files hold a password. Errors never quote it.

/// A stored password. It has no `Debug`, so that it cannot reach a log.
#[derive(PartialEq, Eq)]
#[expect(missing_debug_implementations, reason = "it holds a password")]
pub enum JettyPassword {
    /// Written as it is, or obfuscated with `OBF:`.
    Plain(String),
    Md5([u8; 16]),
}

impl JettyPassword {
    /// The error completes the sentence "the password …".
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        match text.split_once(':') {
            Some(("OBF", rest)) => deobfuscate(rest)
                .map(Self::Plain)
                .ok_or("is not valid after OBF:"),
            Some(("MD5", rest)) => u128::from_str_radix(rest, 16)
                .ok()
                .filter(|_| rest.len() == 32)
                .map(|digest| Self::Md5(digest.to_be_bytes()))
                .ok_or("does not have 32 hexadecimal digits after MD5:"),
            Some(("CRYPT" | "MD", _)) => Err("uses CRYPT: or MD:, which are not supported"),
            _ => Ok(Self::Plain(text.to_owned())),
        }
    }

    /// The digest that the `MD5:` form has for this password.
    pub fn md5(password: &str) -> [u8; 16] {
        <md5::Md5 as md5::Digest>::digest(password).into()
    }
}

/// Each byte is four digits in base 36. A `U` before them marks a byte that is stored without mixing.
fn deobfuscate(mut text: &str) -> Option<String> {
    let mut bytes = Vec::new();
    while !text.is_empty() {
        let unmixed = text.strip_prefix('U');
        let (digits, rest) = unmixed.unwrap_or(text).split_at_checked(4)?;
        let number = u32::from_str_radix(digits, 36).ok()?;
        let byte = match unmixed {
            Some(_) => number >> 8,
            None => (number / 256 + number % 256).checked_sub(254)? / 2,
        };
        bytes.push(u8::try_from(byte).ok()?);
        text = rest;
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_that_jetty_prints_are_read() {
        let plain = |text: &str| Ok(JettyPassword::Plain(text.to_owned()));
        assert!(
            JettyPassword::parse("OBF:1l1aU12jkU0wh01yf41xtv20731xtn1yf2U0jvoU06gz1kxs")
                == plain("pässword 1")
        );
        assert!(JettyPassword::parse("a:b") == plain("a:b"));
        let digest = JettyPassword::parse("MD5:5ebe2294ecd0e0f08eab7690d2a6ee69");
        assert!(digest == Ok(JettyPassword::Md5(JettyPassword::md5("secret"))));
        for text in ["OBF:1v2", "OBF:0000", "OBF:ü12", "MD5:12", "CRYPT:abcd"] {
            assert!(JettyPassword::parse(text).is_err(), "{text}");
        }
    }
}
