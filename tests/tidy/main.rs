//! The house rules that a compiler does not know, checked over the checkout.

mod broker_fields;
mod layers;
mod unused;
mod workspace;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use workspace::{Dependency, Package, packages};

/// Who may depend on whom: ours, then the few outside crates that make a
/// crate impure. What is not named here is not imported.
const MAY_DEPEND: &[(&str, &[&str], &[&str])] = &[
    ("proto", &[], &["prost", "rand", "tonic", "tonic-prost"]),
    ("quorum", &[], &[]),
    ("panics", &[], &["tracing"]),
    ("log", &["quorum"], &["rustix"]),
    (
        "store",
        &["log", "quorum", "proto"],
        // Its log's segments have secrets.
        &["prost", "rand", "rocksdb", "rustix", "tracing"],
    ),
    (
        "cluster",
        &["panics", "quorum", "proto"],
        &[
            "prost",
            "rand",
            "rustix",
            "tokio",
            "tonic",
            "zookeeper-client",
            "tracing",
        ],
    ),
    ("core", &["proto"], &["prost"]),
    ("protocols", &["core", "proto"], &[]),
    ("site", &["core", "quorum", "proto"], &["prost"]),
    ("node", &["core", "quorum", "proto", "site"], &["prost"]),
    ("config", &["core", "log", "proto", "quorum"], &[]),
    (
        "transport",
        &["config", "panics"],
        &["rustix", "socket2", "tokio", "tracing"],
    ),
    (
        "storage",
        &[
            "cluster",
            "config",
            "core",
            "log",
            "panics",
            "proto",
            "quorum",
            "store",
            "transport",
        ],
        &["prost", "rand", "rustix", "sqlx", "tokio", "tracing"],
    ),
    (
        "replicamq",
        &[
            "cluster",
            "config",
            "core",
            "node",
            "panics",
            "proto",
            "protocols",
            "quorum",
            "site",
            "storage",
            "store",
            "transport",
        ],
        &[
            "prost", "rand", "rustix", "socket2", "tokio", "tonic", "tracing",
        ],
    ),
    (
        "tools",
        &["config", "core", "proto", "protocols", "transport"],
        &["prost", "rand", "rustix", "tokio", "tonic"],
    ),
    (
        "http",
        &[
            "config",
            "core",
            "panics",
            "proto",
            "replicamq",
            "transport",
        ],
        &["prost", "rand", "rustix", "tokio"],
    ),
    (
        "gateways",
        &[
            "config",
            "core",
            "panics",
            "protocols",
            "replicamq",
            "transport",
        ],
        &["rand", "socket2", "tokio", "tracing"],
    ),
    (
        "server",
        &[
            "cluster",
            "config",
            "core",
            "gateways",
            "http",
            "panics",
            "proto",
            "quorum",
            "replicamq",
            "site",
            "store",
            "tools",
            "transport",
        ],
        &["rand", "rustix", "tokio", "tracing"],
    ),
    ("tests", &[], &["rustix"]),
    ("fuzzing", &[], &[]),
    ("selectors", &["core"], &[]),
    ("tidy", &[], &[]),
    (
        "simulation",
        &[
            "core",
            "log",
            "node",
            "proto",
            "protocols",
            "quorum",
            "site",
        ],
        &["prost"],
    ),
];

/// Crates that touch the world: a crate above has none that it does not name.
const WORLDLY: &[&str] = &[
    "prost",
    "rocksdb",
    "rustix",
    "tokio",
    "tonic",
    "tonic-prost",
    "tracing",
    "zookeeper-client",
    "rand",
    "socket2",
    "sqlx",
];

/// Past this a file has a second idea.
const LINES_MAX: usize = 650;

fn root() -> PathBuf {
    let mut ancestors = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    ancestors.nth(2).expect("this is tests/tidy").to_owned()
}

/// The normal dependencies of each package, or all dependencies of a package that consists of tests.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let of = |package: Package| {
        let mut targets = package.targets.iter();
        let has_only_tests = targets.all(|target| target.dependency_kind().is_some());
        // What only fuzzers are built with does not ship.
        let ships = |dependency: &Dependency| {
            dependency.kind.is_none() && dependency.target.as_deref() != Some("cfg(fuzzing)")
        };
        let all = package.dependencies.into_iter();
        let checked = all.filter(|dependency| has_only_tests || ships(dependency));
        let names = checked.map(|dependency| dependency.name);
        (package.name, names.collect())
    };
    packages().into_iter().map(of).collect()
}

/// The name of a workspace package in [`MAY_DEPEND`].
fn short_name(package: &str) -> &str {
    package.strip_prefix("replicamq-").unwrap_or(package)
}

#[test]
fn the_table_lists_every_crate() {
    let packages = packages();
    let found: BTreeSet<&str> = packages.iter().map(|one| short_name(&one.name)).collect();
    let listed: BTreeSet<&str> = MAY_DEPEND.iter().map(|(name, ..)| *name).collect();
    assert_eq!(found, listed, "MAY_DEPEND needs a row for each crate");
}

#[test]
fn crates_depend_only_on_what_the_table_allows() {
    let dependencies = dependencies();
    let mut violations = Vec::new();
    for (package, all) in &dependencies {
        let row = MAY_DEPEND.iter().find(|row| row.0 == short_name(package));
        let (_, ours, outside) = row.copied().unwrap_or_default();
        for dependency in all.iter().map(String::as_str) {
            let is_allowed = if dependencies.contains_key(dependency) {
                ours.contains(&short_name(dependency))
            } else {
                !WORLDLY.contains(&dependency) || outside.contains(&dependency)
            };
            if !is_allowed {
                violations.push(format!("{package} must not depend on {dependency}"));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn the_library_leaves_the_process_to_its_host() {
    let library = &dependencies()["replicamq"];
    for name in [
        "replicamq-gateways",
        "replicamq-server",
        "replicamq-tools",
        "sd-notify",
        "tracing-subscriber",
    ] {
        assert!(
            !library.contains(name),
            "the library must not depend on {name}"
        );
    }
}

#[test]
fn no_profile_turns_unwinding_off() {
    for file in ["Cargo.toml", ".cargo/config.toml"] {
        let text = fs::read_to_string(root().join(file)).expect("a manifest is text");
        let aborts = |line: &&str| line.contains("panic") && line.contains("abort");
        assert_eq!(text.lines().find(aborts), None, "in {file}");
    }
}

fn sources() -> Vec<PathBuf> {
    let output = Command::new("git")
        .args(["ls-files", "*.rs"])
        .current_dir(root())
        .output()
        .expect("git runs");
    let listed = String::from_utf8(output.stdout).expect("paths are text");
    let files: Vec<PathBuf> = listed.lines().map(|line| root().join(line)).collect();
    assert!(files.len() > 50, "the checkout has its sources");
    files
}

#[test]
fn every_file_says_what_it_is_and_holds_one_idea() {
    for file in sources().iter().filter(|file| file.exists()) {
        let text = fs::read_to_string(file).expect("a source is text");
        let opens = text.starts_with("//!") || text.starts_with("#!");
        assert!(opens, "{} does not open with //!", file.display());
        let lines = text.lines().count();
        assert!(lines <= LINES_MAX, "{} has {lines} lines", file.display());
    }
}

#[test]
fn nothing_is_left_unfinished_or_switched_off() {
    let words = [
        concat!("#[", "ignore"),
        concat!("todo", "!("),
        concat!("unimplemented", "!("),
        concat!("FIX", "ME"),
    ];
    for file in sources().iter().filter(|file| file.exists()) {
        let text = fs::read_to_string(file).expect("a source is text");
        for word in words {
            assert!(!text.contains(word), "{} has {word}", file.display());
        }
    }
}
