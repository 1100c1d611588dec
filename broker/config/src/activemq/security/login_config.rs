//! Parses a JAAS `login.config`. Errors never quote the file, because it can hold passwords.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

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
    rest: Peekable<Chars<'t>>,
    line: usize,
}

pub(super) fn parse(text: &str) -> Result<Realms, SyntaxError> {
    let mut parser = Parser {
        rest: text.chars().peekable(),
        line: 1,
    };
    parser.realms().map_err(|problem| (parser.line, problem))
}

impl Parser<'_> {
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
        let next = self.rest.next()?;
        self.line += usize::from(next == '\n');
        Some(next)
    }

    fn token(&mut self) -> Result<Token, &'static str> {
        let in_word = |c: &char| !c.is_whitespace() && !"{};=\"'/".contains(*c);
        loop {
            match self.next() {
                None => return Ok(Token::End),
                Some('/') => self.comment()?,
                Some(quote @ ('"' | '\'')) => return self.quoted(quote).map(Token::Text),
                Some(first) if in_word(&first) => {
                    let rest = std::iter::from_fn(|| self.rest.next_if(in_word));
                    return Ok(Token::Text([first].into_iter().chain(rest).collect()));
                }
                Some(blank) if blank.is_whitespace() => {}
                Some(symbol) => return Ok(Token::Symbol(symbol)),
            }
        }
    }

    /// As in Java, a single slash also starts a comment that ends with the line.
    fn comment(&mut self) -> Result<(), &'static str> {
        if self.rest.next_if_eq(&'*').is_none() {
            while self.rest.next_if(|c| !"\r\n".contains(*c)).is_some() {}
            return Ok(());
        }
        while let Some(next) = self.next() {
            if next == '*' && self.rest.next_if_eq(&'/').is_some() {
                return Ok(());
            }
        }
        Err("a comment is not closed")
    }

    fn quoted(&mut self, quote: char) -> Result<String, &'static str> {
        let mut text = String::new();
        loop {
            match self.rest.next_if(|c| *c != '\n') {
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
            let Some(digit) = self.rest.next_if(|c| c.is_digit(8)) else {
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
    fn a_syntax_error_has_its_line() {
        for (text, line, problem) in [
            ("a {\n B needed; };", 2, "expected required"),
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
