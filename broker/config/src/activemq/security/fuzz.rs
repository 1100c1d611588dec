//! Fuzzes the parsers of `login.config` and of stored passwords.

use std::fmt::Write;

use super::login_config::{Flag, Realms, comments, parse};
use crate::jasypt::{Algorithm, Jasypt};
use crate::{JettyPassword, decode_text, has_utf16_bom};

/// A `login.config` that parses has the same modules after it is printed, and an error names one of its lines.
pub fn login_config(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    match parse(&text) {
        Ok(realms) => assert_eq!(
            parse(&print(&realms)).map(|it| print(&it)),
            Ok(print(&realms))
        ),
        Err((line, _)) => assert!((1..=text.split(['\n', '\r']).count()).contains(&line)),
    }
    if let (Ok(decoded), Err(_)) = (decode_text(data, comments), str::from_utf8(data))
        && let Ok(realms) = parse(&decoded)
        && !has_utf16_bom(data)
    {
        assert!(!print(&realms).contains(char::REPLACEMENT_CHARACTER));
    }
    drop(JettyPassword::parse(&text));
    for algorithm in [
        Algorithm::Md5Des,
        Algorithm::Sha1TripleDes,
        Algorithm::Sha256Aes(16),
    ] {
        let jasypt = Jasypt {
            algorithm,
            password: "master".parse().expect("it is not empty"),
            iterations: 1,
        };
        drop(Jasypt::ciphertext(&text).and_then(|it| jasypt.decrypt(it)));
    }
}

fn print(realms: &Realms) -> String {
    let quoted = |text: &str| {
        let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
        format!("\"{}\"", escaped.replace('\n', "\\n"))
    };
    let mut text = String::new();
    for (name, modules) in realms {
        write!(text, "{} {{", quoted(name)).expect("a string grows");
        for module in modules {
            text.push_str(&quoted(&module.class));
            text.push_str(match module.flag {
                Flag::Required => "required",
                Flag::Sufficient => "sufficient",
                Flag::Optional => "optional",
            });
            for (name, (value, _)) in &module.options {
                write!(text, " {}={}", quoted(name), quoted(value)).expect("a string grows");
            }
            text.push(';');
        }
        text.push_str("};");
    }
    text
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn the_corpus_of_login_configurations_passes() {
        replicamq_fuzzing::replay("login_config", super::login_config);
    }

    #[test]
    fn random_login_configurations_pass() {
        let pieces: Vec<_> =
            " a=b| c=\"|\"|'|\\|\\377|ü|\n|/*|*/|//|; C optional|;};b{D sufficient|U1v2j"
                .split('|')
                .collect();
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..5_000 {
            let count = random.random_range(0..7);
            let middle: String = (0..count)
                .map(|_| *pieces.choose(&mut random).unwrap())
                .collect();
            super::login_config(format!("a {{ B required{middle}; }};").as_bytes());
            super::login_config(format!("OBF:{middle}").as_bytes());
        }
    }
}
