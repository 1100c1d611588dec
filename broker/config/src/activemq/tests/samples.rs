//! Conversions of real files, and of randomly damaged ones.

use std::fs;
use std::path::{Path, PathBuf};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::activemq::fuzz::activemq_xml;
use crate::activemq::report::{Entry, Outcome};
use crate::activemq::{Context, convert_bytes};
use crate::origin::Origins;

/// The files of a directory, given relative to the repository's root.
fn files(directory: &str) -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(directory);
    let entries = fs::read_dir(directory).into_iter().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

fn is_java_or_transport(entry: &Entry) -> bool {
    let reasons = [
        "Java",
        "Spring expression",
        ":// transport",
        "is not a supported network URI",
    ];
    reasons.iter().any(|reason| entry.text.contains(reason))
}

/// `ACTIVEMQ_XML_SAMPLES` names another directory of files, such as a collection that may not be redistributed.
#[test]
fn real_files_convert_except_for_java_code_and_missing_transports() {
    let mut problems = Vec::new();
    let directory = std::env::var("ACTIVEMQ_XML_SAMPLES");
    let mut samples = files(directory.as_deref().unwrap_or("tests/activemq-xml"));
    samples.retain(|it| it.extension() == Some("xml".as_ref()));
    assert!(!samples.is_empty(), "the directory has no XML files");
    for path in &samples {
        let bytes = fs::read(path).unwrap();
        let conversion = convert_bytes(&bytes, path, &Context::isolated(true)).unwrap();
        let unexpected = conversion
            .entries
            .iter()
            .filter(|entry| match entry.outcome {
                Outcome::Unsupported => !is_java_or_transport(entry),
                Outcome::Error => !entry.text.contains("is undefined"),
                _ => false,
            });
        problems.extend(unexpected.map(ToString::to_string));
        let loaded = match conversion.obstacles() {
            0 => conversion.resolve().map(drop),
            _ => conversion.keys(&mut Origins::default()).map(drop),
        };
        problems.extend(loaded.err().map(|refusal| refusal.to_string()));
        assert!(
            !conversion.report().contains("changeme"),
            "{}",
            path.display()
        );
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn damaged_files_are_refused_or_convert_to_valid_toml() {
    let values = [
        "",
        " ",
        "-1",
        "0",
        "99999999999999999999",
        "${a}",
        "#{a}",
        "#ds",
        "${",
        "&#10;",
        "é,",
        ">.a",
        "a://b?c&amp;(",
        "true",
    ];
    let corpus = files("tests/fuzz/corpus/activemq_xml");
    let corpus: Vec<String> = corpus
        .iter()
        .filter_map(|it| fs::read_to_string(it).ok())
        .collect();
    for seed in 0..600 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut parts: Vec<&str> = corpus.choose(&mut random).unwrap().split('"').collect();
        for _ in 0..3 {
            let value = random.random_range(0..parts.len() / 2) * 2 + 1;
            parts[value] = values.choose(&mut random).unwrap();
        }
        let mut bytes = parts.join("\"").into_bytes();
        if random.random_ratio(1, 4) {
            let at = random.random_range(0..bytes.len());
            bytes[at] = random.random();
        }
        let outcome = std::panic::catch_unwind(|| activemq_xml(&bytes));
        assert!(
            outcome.is_ok(),
            "seed {seed}: {}",
            String::from_utf8_lossy(&bytes)
        );
    }
}
