//! Finds dependencies that no source file names, and workspace dependencies that no package inherits.
//!
//! It reads tokens and evaluates no `cfg`, so one run covers all features. Comments, doctests and strings do not count.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use syn::buffer::{Cursor, TokenBuffer};
use toml::{Table, Value};

use crate::workspace::{Dependency, Kind, Package, Target, packages};

/// Packages whose library has a different name.
const LIBRARY_NAMES: &[(&str, &str)] = &[("md-5", "md5"), ("tz-rs", "tz")];

/// The libraries named by the code that `proto/build.rs` generates.
const GENERATED_IN_PROTO: &[&str] = &["prost", "tonic", "tonic_prost", "utoipa"];

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()))
}

fn library_name(dependency: &Dependency) -> String {
    let listed = LIBRARY_NAMES
        .iter()
        .find(|(package, _)| *package == dependency.name);
    let name = listed.map_or(&*dependency.name, |(_, library)| library);
    dependency
        .rename
        .as_deref()
        .unwrap_or(name)
        .replace('-', "_")
}

/// Skips a `::` at the cursor. A single colon that precedes one does not match.
fn after_separator(cursor: Cursor<'_>) -> Option<Cursor<'_>> {
    fn colon(cursor: Cursor<'_>) -> Option<Cursor<'_>> {
        let (mark, rest) = cursor.punct()?;
        (mark.as_char() == ':').then_some(rest)
    }
    colon(colon(cursor)?).filter(|rest| colon(*rest).is_none())
}

/// Collects the first segment of each import and of each qualified path.
fn scan(mut cursor: Cursor<'_>, roots: &mut BTreeSet<String>) {
    while let Some((_, mut next)) = cursor.token_tree() {
        if let Some((inside, ..)) = cursor.any_group() {
            scan(inside, roots);
        } else if let Some((name, _)) = cursor.ident() {
            if name == "use" {
                roots.extend(next.ident().map(|(root, _)| root.to_string()));
            } else if after_separator(next).is_some() {
                roots.insert(name.to_string());
                while let Some((_, rest)) = after_separator(next).and_then(Cursor::token_tree) {
                    next = rest;
                }
            }
        }
        cursor = next;
    }
}

fn path_roots(source: &str) -> BTreeSet<String> {
    let tokens = TokenBuffer::new2(source.parse().expect("the source is Rust"));
    let mut roots = BTreeSet::new();
    scan(tokens.begin(), &mut roots);
    roots
}

/// The Rust files under `folder`, except those of nested packages.
fn files_under(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder exists") {
        let path = entry.expect("the folder is readable").path();
        if path.is_dir() && !path.join("Cargo.toml").exists() {
            files.extend(files_under(&path));
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            files.push(path);
        }
    }
    files
}

fn files_of(target: &Target) -> Vec<PathBuf> {
    match target.dependency_kind() {
        Some(Kind::Build) => vec![target.src_path.clone()],
        _ => files_under(target.src_path.parent().expect("a file has a folder")),
    }
}

/// The path roots in the targets of one kind.
fn names_used(package: &Package, kind: Option<Kind>) -> BTreeSet<String> {
    let targets = package.targets.iter();
    let targets = targets.filter(|target| target.dependency_kind() == kind);
    let files: BTreeSet<PathBuf> = targets.flat_map(files_of).collect();
    files
        .iter()
        .flat_map(|file| path_roots(&read(file)))
        .collect()
}

#[test]
fn every_dependency_is_used() {
    let mut unused = Vec::new();
    for package in packages() {
        let [mut normal, dev, build] =
            [None, Some(Kind::Dev), Some(Kind::Build)].map(|kind| names_used(&package, kind));
        if package.name == "replicamq-proto" {
            normal.extend(GENERATED_IN_PROTO.iter().map(ToString::to_string));
        }
        // Unit tests are in the files of the library or the binary.
        let dev = &dev | &normal;
        for dependency in &package.dependencies {
            let (table, used) = match dependency.kind {
                None => ("dependencies", &normal),
                Some(Kind::Dev) => ("dev-dependencies", &dev),
                Some(Kind::Build) => ("build-dependencies", &build),
            };
            if !used.contains(&library_name(dependency)) {
                unused.push(format!(
                    "{}: {} in [{table}]",
                    package.name, dependency.name
                ));
            }
        }
    }
    assert!(
        unused.is_empty(),
        "remove each dependency, move it to the table of its users, or add it to LIBRARY_NAMES:\n{}",
        unused.join("\n")
    );
}

/// Whether a dependency table at any depth has `name` with `workspace = true`.
fn inherits(table: &Table, name: &str) -> bool {
    table.iter().any(|(key, value)| match value {
        Value::Table(entries) if key.ends_with("dependencies") => entries
            .get(name)
            .is_some_and(|entry| entry.get("workspace").is_some()),
        Value::Table(nested) => inherits(nested, name),
        _ => false,
    })
}

#[test]
fn every_workspace_dependency_is_inherited() {
    let parse = |file: &Path| read(file).parse::<Table>().expect("a manifest is TOML");
    let members: Vec<Table> = packages()
        .iter()
        .map(|package| parse(&package.manifest_path))
        .collect();
    let root = parse(&crate::root().join("Cargo.toml"));
    let declared = root["workspace"]["dependencies"].as_table();
    let mut unused: Vec<&String> = declared.expect("it is a table").keys().collect();
    unused.retain(|name| !members.iter().any(|member| inherits(member, name)));
    assert!(
        unused.is_empty(),
        "remove {unused:?} from [workspace.dependencies]"
    );
}

#[test]
fn only_the_first_segment_of_a_path_counts_as_a_use() {
    let source = r#"
        use a::{nested::Item, other};
        use b as alias;
        use ::c::Item;
        /// doc::comment
        #[derive(d::Trait)]
        fn function(variable: ::e::inner::Type) {
            // line::comment
            call!(f::value::<g::Type>(), "string::literal");
        }
    "#;
    let roots = Vec::from_iter(path_roots(source));
    assert_eq!(roots, ["a", "b", "c", "d", "e", "f", "g"]);
}
