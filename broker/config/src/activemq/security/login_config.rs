//! Parses a JAAS `login.config`. Errors never quote the file, because it can hold passwords.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::text::BOM;

/// The modules of each realm, in their order.
pub(super) type Realms = BTreeMap<String, Vec<Module>>;

/// A line number, and the problem there.
pub(super) type SyntaxError = (usize, &'static str);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Flag {
    /// Also `requisite`, which differs only in when a login fails.
    Required,
    Sufficient,
    Optional,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Module {
    pub(super) class: String,
    pub(super) flag: Flag,
    pub(super) line: usize,
    /// Each option's value and line.
    pub(super) options: BTreeMap<String, (String, usize)>,
}

enum Token {
    Text(String),
    Symbol(char),
    End,
}

struct Parser<'t> {
    text: &'t str,
    /// The offset of the next character.
    at: usize,
    line: usize,
    /// The comments before `at`.
    comments: Vec<Range<usize>>,
}

pub(super) fn parse(text: &str) -> Result<Realms, SyntaxError> {
    let mut parser = Parser::new(text);
    parser.realms().map_err(|problem| (parser.line, problem))
}

/// The byte ranges of the comments.
pub(super) fn comments(text: &str) -> Vec<Range<usize>> {
    let mut parser = Parser::new(text);
    while !matches!(parser.token(), Ok(Token::End)) {}
    parser.comments
}

impl<'t> Parser<'t> {
    fn new(text: &'t str) -> Self {
        Self {
            text,
            at: 0,
            line: 1,
            comments: Vec::new(),
        }
    }

    fn realms(&mut self) -> Result<Realms, &'static str> {
        let mut realms = Realms::new();
        loop {
            let name = match self.token()? {
                Token::End => return Ok(realms),
                Token::Text(name) => name,
                Token::Symbol(_) => return Err("expected the name of a realm"),
            };
            if realms.contains_key(&name) {
                return Err("an earlier realm has the same name");
            }
            self.expect('{', "expected { after the name of a realm")?;
            let mut modules = Vec::new();
            loop {
                match self.token()? {
                    Token::Symbol('}') => break,
                    Token::Text(class) => modules.push(self.module(class)?),
                    _ => return Err("expected a class name or }"),
                }
            }
            self.expect(';', "expected ; after }")?;
            realms.insert(name, modules);
        }
    }

    fn module(&mut self, class: String) -> Result<Module, &'static str> {
        let line = self.line;
        let problem = "expected required, requisite, sufficient or optional";
        let flag = match self.text(problem)?.to_ascii_lowercase().as_str() {
            "required" | "requisite" => Flag::Required,
            "sufficient" => Flag::Sufficient,
            "optional" => Flag::Optional,
            _ => return Err(problem),
        };
        let mut options = BTreeMap::new();
        loop {
            let name = match self.token()? {
                Token::Symbol(';') => {
                    return Ok(Module {
                        class,
                        flag,
                        line,
                        options,
                    });
                }
                Token::Text(name) => name,
                _ => return Err("expected an option, or ; after the last one"),
            };
            self.expect(
                '=',
                "expected = after the name of an option; put values in double quotes",
            )?;
            let value = self.text("expected a value in double quotes")?;
            options.insert(name, (value, self.line));
        }
    }

    fn expect(&mut self, symbol: char, problem: &'static str) -> Result<(), &'static str> {
        match self.token()? {
            Token::Symbol(found) if found == symbol => Ok(()),
            _ => Err(problem),
        }
    }

    fn text(&mut self, problem: &'static str) -> Result<String, &'static str> {
        match self.token()? {
            Token::Text(text) => Ok(text),
            _ => Err(problem),
        }
    }

    fn next(&mut self) -> Option<char> {
        let next = self.next_if(|_| true)?;
        self.line += usize::from(next == '\n' || next == '\r' && !self.rest().starts_with('\n'));
        Some(next)
    }

    /// It does not count lines.
    fn next_if(&mut self, is_wanted: impl Fn(&char) -> bool) -> Option<char> {
        let next = self.rest().chars().next().filter(is_wanted)?;
        self.at += next.len_utf8();
        Some(next)
    }

    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    fn token(&mut self) -> Result<Token, &'static str> {
        // Concatenated files have further byte order marks.
        let is_blank = |c: char| c.is_whitespace() || BOM.contains(c);
        let in_word = |c: &char| !is_blank(*c) && !"{};=\"'/".contains(*c);
        loop {
            match self.next() {
                None => return Ok(Token::End),
                Some('/') => {
                    let start = self.at;
                    let closed = self.comment();
                    self.comments.push(start..self.at);
                    closed?;
                }
                Some(quote @ ('"' | '\'')) => return self.quoted(quote).map(Token::Text),
                Some(first) if in_word(&first) => {
                    let rest = std::iter::from_fn(|| self.next_if(in_word));
                    return Ok(Token::Text([first].into_iter().chain(rest).collect()));
                }
                Some(blank) if is_blank(blank) => {}
                Some(symbol) => return Ok(Token::Symbol(symbol)),
            }
        }
    }

    /// As in Java, a single slash also starts a comment that ends with the line.
    fn comment(&mut self) -> Result<(), &'static str> {
        if self.next_if(|c| *c == '*').is_none() {
            while self.next_if(|c| !"\r\n".contains(*c)).is_some() {}
            return Ok(());
        }
        while let Some(next) = self.next() {
            if next == '*' && self.next_if(|c| *c == '/').is_some() {
                return Ok(());
            }
        }
        Err("a comment is not closed")
    }

    fn quoted(&mut self, quote: char) -> Result<String, &'static str> {
        let mut text = String::new();
        loop {
            match self.next_if(|c| *c != '\n') {
                None => return Err("a quote is not closed on its line"),
                Some('\\') => text.extend(self.escaped()),
                Some(end) if end == quote => return Ok(text),
                Some(other) => text.push(other),
            }
        }
    }

    /// The escapes of Java's `StreamTokenizer`.
    fn escaped(&mut self) -> Option<char> {
        let first = self.next()?;
        let Some(mut code) = first.to_digit(8) else {
            let control = "abfnrtv"
                .find(first)
                .and_then(|at| "\x07\x08\x0c\n\r\t\x0b".chars().nth(at));
            return Some(control.unwrap_or(first));
        };
        for _ in 0..if code < 4 { 2 } else { 1 } {
            let Some(digit) = self.next_if(|c| c.is_digit(8)) else {
                break;
            };
            code = code * 8 + digit.to_digit(8)?;
        }
        char::from_u32(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_quotes_and_escapes_follow_java() {
        let text = "/* a\n * b */ one { // c\n a.B REQUISITE url=\"ldap://x/*\"\n path='C:\\\\d\\101\\t' on=true; };\n\"two\" { };";
        let realms = parse(text).unwrap();
        assert!(realms["two"].is_empty());
        let options = [
            ("on", "true", 4),
            ("path", "C:\\dA\t", 4),
            ("url", "ldap://x/*", 3),
        ];
        let expected = Module {
            class: "a.B".to_owned(),
            flag: Flag::Required,
            line: 3,
            options: options
                .map(|(name, value, line)| (name.into(), (value.into(), line)))
                .into(),
        };
        assert_eq!(realms["one"], [expected]);
    }

    #[test]
    fn only_comments_may_have_undecodable_bytes() {
        let decode =
            |bytes: &[u8]| crate::decode_text(bytes, comments).map_err(|it| it.to_string());
        let text = decode(b"/* \xe4\n*/ a { // \xe4\n B required; };").unwrap();
        assert_eq!(parse(&text).unwrap()["a"][0].class, "B");
        let error = decode(b"// \xe4\na { B required url=\"ldap://\xe4\"; };").unwrap_err();
        assert_eq!(error, "line 2 is not valid UTF-8");
    }

    #[test]
    fn a_syntax_error_has_its_line() {
        for (text, line, problem) in [
            ("a {\n B needed; };", 2, "expected required"),
            ("a {\r\r\n B needed; };", 3, "expected required"),
            ("a {\n B required\n};", 3, "; after the last"),
            ("a {\n B required x=\"y;\n};", 2, "quote is not closed"),
            ("a { B required; }", 1, "expected ; after }"),
            ("a {};\na {};", 2, "same name"),
            ("\n/* a", 2, "comment is not closed"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.0 == line && error.1.contains(problem), "{error:?}");
        }
    }
}
