//! Keeps the passwords in URLs out of everything that is printed.

const HIDDEN: &str = "…";

/// Replaces the password of each URL in `text`. The URLs need not be valid, and a password may contain `/` or `@`.
#[must_use]
pub fn hide_url_passwords(text: &str) -> String {
    let hide = |rest: &str| {
        let url = rest.split(char::is_whitespace).next()?;
        let at = url.rfind('@')?;
        let colon = url[..at].find(':')?;
        // A database's URL hides its own password, in the same way as `sql_password`.
        let is_hidden = &url[colon + 1..at] == "***";
        (!is_hidden).then(|| format!("{}{HIDDEN}{}", &rest[..=colon], &rest[at..]))
    };
    let mut parts = text.split("://");
    let mut hidden = parts.next().unwrap_or_default().to_owned();
    for rest in parts {
        hidden += "://";
        hidden += hide(rest).as_deref().unwrap_or(rest);
    }
    hidden
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_passwords_are_hidden() {
        for (text, shown) in [
            ("http://u:p@h:1/x", "http://u:…@h:1/x"),
            ("a://u:p/@?@h,b://v:q@i", "a://u:…@h,b://v:…@i"),
            ("http://h:1/x of a@b", "http://h:1/x of a@b"),
            ("postgres://u:***@h/db", "postgres://u:***@h/db"),
            ("mailto:a@b", "mailto:a@b"),
        ] {
            assert_eq!(super::hide_url_passwords(text), shown);
        }
    }
}
