//! Fuzzes the parsers of distinguished names and of the users file.

use crate::Dn;
use crate::users::{self, User};

/// A DN equals its printed form, and an edit of the users file changes only the named user.
pub fn identity(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(dn) = text.parse::<Dn>() {
        assert_eq!(dn.to_string().parse().as_ref(), Ok(&dn));
        assert!(dn.is_within(&dn));
    }
    let parse = |text: &str| users::parse(text, |hash| !hash.is_empty());
    let Ok(mut expected) = parse(&text) else {
        return;
    };
    let name = expected.keys().next().cloned().unwrap_or("new".to_owned());
    expected.remove(&name);
    assert_eq!(
        parse(&users::edit(&text, &name, None)).as_ref(),
        Ok(&expected)
    );
    let user = User {
        name: name.clone(),
        hash: "hash".to_owned(),
        groups: ["group".to_owned()].into(),
    };
    let edited = users::edit(&text, &name, Some(&user));
    expected.insert(name, user);
    assert_eq!(parse(&edited), Ok(expected));
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn the_corpus_of_identities_passes() {
        replicamq_fuzzing::replay("identity", super::identity);
    }

    #[test]
    fn random_names_and_files_pass() {
        let alphabets = [
            "CN=|,O=|+2.5.4.4=|a|ü| |\"|\\|\\2C|#|#0c0161|#020101|;|=|\t",
            "a:h|\nb:h|\r\nc:h|\ra :h|:g|,|#| |\n|\u{feff}|x",
        ];
        let mut random = StdRng::seed_from_u64(1);
        for alphabet in alphabets {
            let pieces: Vec<&str> = alphabet.split('|').collect();
            for _ in 0..5_000 {
                let count = random.random_range(0..7);
                let rest = (0..count).map(|_| *pieces.choose(&mut random).unwrap());
                let text: String = [pieces[0]].into_iter().chain(rest).collect();
                super::identity(text.as_bytes());
            }
        }
    }
}
