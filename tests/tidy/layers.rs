//! Checks that imports between the top-level modules of `broker/core` and of `broker/runtime` point one way.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use syn::buffer::{Cursor, TokenBuffer};
use syn::visit::{self, Visit};
use syn::{Attribute, Item, UseTree};

/// A crate whose top-level modules are layers.
struct Layered {
    sources: &'static str,
    /// Code outside tests may use only its own layer and earlier ones.
    layers: &'static [&'static str],
}

const CORE: Layered = Layered {
    sources: "broker/core/src",
    layers: &[
        "util",
        "compatibility",
        "message",
        "pattern",
        "selector",
        "keyspace",
        "access",
        "api",
        "policy",
        "limits",
        "state",
        "broker",
        "fuzz",
    ],
};

const RUNTIME: Layered = Layered {
    sources: "broker/runtime/src",
    layers: &[
        "error",
        "base",
        "http",
        "auth",
        "config",
        "local",
        "connection",
        "client",
        "progress",
        "network",
        "admin",
        "gateway",
        "listener",
        "run",
        "broker",
        "host",
        "sql",
    ],
};

/// A path as its segments. A glob import ends with `*`.
type Segments = Vec<String>;

fn parse(file: &Path) -> syn::File {
    let text = fs::read_to_string(file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
    syn::parse_file(&text).unwrap_or_else(|e| panic!("{}: {e}", file.display()))
}

/// Expands a `use` tree into its paths, each with the name that it binds.
fn flatten(tree: &UseTree, prefix: &[String]) -> Vec<(Segments, String)> {
    let with = |last: &dyn ToString| [prefix, &[last.to_string()]].concat();
    match tree {
        UseTree::Path(path) => flatten(&path.tree, &with(&path.ident)),
        UseTree::Name(name) => vec![(with(&name.ident), name.ident.to_string())],
        UseTree::Rename(name) => vec![(with(&name.ident), name.rename.to_string())],
        UseTree::Glob(_) => vec![(with(&"*"), "*".to_owned())],
        UseTree::Group(group) => {
            let items = group.items.iter();
            items.flat_map(|item| flatten(item, prefix)).collect()
        }
    }
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let condition = attribute.parse_args::<syn::Ident>();
        attribute.path().is_ident("cfg") && condition.is_ok_and(|name| name == "test")
    })
}

/// Collects the names at the crate root that one file uses outside its tests.
#[derive(Default)]
struct References {
    /// The module being visited, from the crate root.
    module: Segments,
    names: BTreeSet<String>,
    /// The declared submodules that have their own files.
    children: Vec<Segments>,
}

impl References {
    fn of(file: &syn::File, module: &[String]) -> Self {
        let mut references = Self {
            module: module.to_vec(),
            ..Self::default()
        };
        references.visit_file(file);
        references
    }

    /// Records the first name after the crate root, if the path passes through the root.
    fn add(&mut self, path: &[String]) {
        let mut depth = self.module.len();
        for segment in path {
            match segment.as_str() {
                "crate" => depth = 0,
                "super" => depth = depth.saturating_sub(1),
                "self" if depth > 0 => {}
                name => {
                    if depth == 0 {
                        self.names.insert(name.to_owned());
                    }
                    return;
                }
            }
        }
        // `use crate as alias` would hide every later path.
        if depth == 0 {
            self.names.insert("self".to_owned());
        }
    }

    /// Finds the paths in a macro's tokens, which `syn` does not parse.
    fn scan(&mut self, mut cursor: Cursor<'_>) {
        let mut path = Segments::new();
        while let Some((_, next)) = cursor.token_tree() {
            if let Some((name, _)) = cursor.ident() {
                path.push(name.to_string());
                let first = next.punct().filter(|(mark, _)| mark.as_char() == ':');
                let second = first.and_then(|(_, rest)| rest.punct());
                if let Some((_, rest)) = second.filter(|(mark, _)| mark.as_char() == ':') {
                    cursor = rest;
                    continue;
                }
            } else if let Some((inside, ..)) = cursor.any_group() {
                self.scan(inside);
            }
            if path.len() > 1 {
                self.add(&path);
            }
            path.clear();
            cursor = next;
        }
    }
}

impl Visit<'_> for References {
    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        if is_test_only(&item.attrs) {
            return;
        }
        self.module.push(item.ident.to_string());
        if item.content.is_none() {
            self.children.push(self.module.clone());
        }
        visit::visit_item_mod(self, item);
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        if !is_test_only(&item.attrs) {
            for (path, _) in flatten(&item.tree, &[]) {
                self.add(&path);
            }
        }
    }

    fn visit_item_fn(&mut self, item: &syn::ItemFn) {
        if !is_test_only(&item.attrs) {
            visit::visit_item_fn(self, item);
        }
    }

    fn visit_item_impl(&mut self, item: &syn::ItemImpl) {
        if !is_test_only(&item.attrs) {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &syn::ImplItemFn) {
        if !is_test_only(&item.attrs) {
            visit::visit_impl_item_fn(self, item);
        }
    }

    /// `pub(crate)` and `pub(super)` import nothing.
    fn visit_visibility(&mut self, _: &syn::Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        let segments = path.segments.iter().map(|each| each.ident.to_string());
        self.add(&segments.collect::<Segments>());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        self.scan(TokenBuffer::new2(call.tokens.clone()).begin());
        visit::visit_macro(self, call);
    }
}

impl Layered {
    fn source_root(&self) -> PathBuf {
        crate::root().join(self.sources)
    }

    /// Maps each name at the crate root, whether a module or a re-export, to its index in `layers`.
    fn layers_by_name(&self) -> BTreeMap<String, usize> {
        let mut layers: BTreeMap<_, _> = self
            .layers
            .iter()
            .map(ToString::to_string)
            .zip(0..)
            .collect();
        for item in parse(&self.source_root().join("lib.rs")).items {
            let Item::Use(item) = item else { continue };
            for (path, name) in flatten(&item.tree, &[]) {
                let is_module = |segment: &&String| !matches!(segment.as_str(), "crate" | "self");
                let module = path.iter().find(is_module);
                if let Some(&layer) = module.and_then(|module| layers.get(module)) {
                    layers.insert(name, layer);
                }
            }
        }
        layers
    }

    fn assert_every_module_is_a_layer(&self) {
        let entries = fs::read_dir(self.source_root()).expect("the crate has sources");
        let found: BTreeSet<String> = entries
            .map(|entry| entry.expect("the folder is readable").path())
            .filter(|path| path.is_dir() || path.extension().is_some_and(|ending| ending == "rs"))
            .filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()))
            .filter(|name| name != "lib")
            .collect();
        let listed: BTreeSet<String> = self.layers.iter().map(ToString::to_string).collect();
        assert_eq!(
            found, listed,
            "each module of {} must be a layer",
            self.sources
        );
    }

    fn assert_no_layer_uses_a_later_one(&self) {
        let layers = self.layers_by_name();
        let mut violations = Vec::new();
        let mut modules: Vec<Segments> = self
            .layers
            .iter()
            .map(|name| vec![(*name).to_owned()])
            .collect();
        while let Some(module) = modules.pop() {
            let file = format!("{}.rs", module.join("/"));
            let references = References::of(&parse(&self.source_root().join(&file)), &module);
            modules.extend(references.children);
            for name in references.names {
                match layers.get(&name) {
                    Some(&layer) if layer <= layers[&module[0]] => {}
                    Some(&layer) => {
                        let later = self.layers[layer];
                        violations.push(format!("{file} uses crate::{name}, of the layer {later}"));
                    }
                    None => {
                        violations.push(format!("{file} uses crate::{name}, which has no layer"));
                    }
                }
            }
        }
        assert!(
            violations.is_empty(),
            "move the definition to an earlier layer, or its user to a later one:\n{}",
            violations.join("\n")
        );
    }
}

#[test]
fn every_top_level_module_of_core_is_a_layer() {
    CORE.assert_every_module_is_a_layer();
}

#[test]
fn no_layer_of_core_uses_a_later_one() {
    CORE.assert_no_layer_uses_a_later_one();
}

#[test]
fn every_top_level_module_of_runtime_is_a_layer() {
    RUNTIME.assert_every_module_is_a_layer();
}

#[test]
fn no_layer_of_runtime_uses_a_later_one() {
    RUNTIME.assert_no_layer_uses_a_later_one();
}

#[test]
fn every_way_to_write_a_path_is_recognized() {
    let source = "
        use crate::{a, b::{c, d as e}, Exported};
        use super::{sibling, super::f::Item};
        use crate::*;
        pub(crate) fn function(_: Vec<crate::g::Type>) {
            super::super::h::call(self::local());
            assert!(matches!(x, Some(crate::i::Variant)), \"crate::text\");
        }
        mod inline { use super::super::{inside, super::j}; }
        #[cfg(test)] use crate::test_import;
        #[cfg(test)] mod tests { use crate::test_module; }
    ";
    let file = syn::parse_file(source).expect("the sample is Rust");
    let names = References::of(&file, &["layer".to_owned(), "file".to_owned()]).names;
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(names, ["*", "Exported", "a", "b", "f", "g", "h", "i", "j"]);
}
