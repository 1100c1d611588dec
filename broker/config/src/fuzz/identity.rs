//! Fuzzes the text reader, and the parsers of distinguished names, of properties files and of the users file.

use crate::text::{BOM, decode_xml};
use crate::users::{self, User};
use crate::{
    Dn, TextError, comments, decode_properties, decode_text, parse_properties, text_lines,
};

/// Reads the input as a text file, a distinguished name and a users file.
pub fn identity(data: &[u8]) {
    check_decoding(data);
    check_names(data);
}

/// A DN equals its printed form, and an edit of the users file changes only the named user.
fn check_names(data: &[u8]) {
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

/// Valid UTF-8 is unchanged, and an error names a line of the file.
fn check_decoding(data: &[u8]) {
    let valid = str::from_utf8(data).ok().filter(|it| !it.contains('\0'));
    for comments in [comments::none, comments::hash_lines, comments::toml] {
        match (decode_text(data, comments), valid) {
            (Ok(text), Some(valid)) => assert_eq!(text, valid.trim_start_matches(BOM)),
            (Ok(_), None) => {}
            (Err(TextError::Undecodable { line, .. } | TextError::Nul { line }), None) => {
                let lines = data.split(|byte| b"\r\n".contains(byte)).count();
                assert!((1..=lines).contains(&line));
            }
            (Err(error), _) => panic!("{error}"),
        }
    }
    assert!(!decode_xml(data).is_ok_and(|text| text.contains('\r')));
    if let Ok((text, warning)) = decode_properties(data) {
        assert!(valid.is_none() || warning.is_none());
        let lines = 1..=text_lines(&text).count();
        let entries = parse_properties(&text).unwrap_or_default();
        assert!(entries.iter().all(|entry| lines.contains(&entry.line)));
    }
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
                super::check_names(text.as_bytes());
            }
        }
    }

    #[test]
    fn random_bytes_pass() {
        let pieces = b"\xff\xfe|\xfe\xff|\xef\xbb\xbf|\xe4|\xc3\xa4|\0|\r|\n|#|\\|\\u|a=|\"|<!--|-->|<?xml encoding='GBK'?>";
        let pieces: Vec<&[u8]> = pieces.split(|byte| *byte == b'|').collect();
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..1_000 {
            let count = random.random_range(0..8);
            let chosen = (0..count).map(|_| *pieces.choose(&mut random).unwrap());
            super::check_decoding(&chosen.collect::<Vec<_>>().concat());
        }
    }
}
