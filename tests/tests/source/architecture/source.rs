//! A parsed Rust file. Finds the paths that it uses, and the files that its `mod` declarations
//! refer to. Also looks into macro calls, token by token.

use std::path::{Path, PathBuf};

use proc_macro2::{TokenStream, TokenTree};
use syn::{
    Attribute, Expr, ExprLit, Item, ItemFn, ItemMod, ItemUse, Lit, Macro, Meta, UseTree,
    visit::{self, Visit},
};

/// What the checks need of a file. Unlike a syntax tree, it can be shared between the threads of the tests.
pub(crate) struct Source {
    /// The paths outside of tests, each with the inline module that contains it.
    product_paths: Vec<(Vec<String>, Vec<String>)>,
    modules: Vec<Module>,
}

/// A `mod` declaration without a body.
struct Module {
    /// The inline modules around it, and its own name.
    path: PathBuf,
    path_attribute: Option<String>,
    is_test: bool,
}

impl Source {
    pub(crate) fn parse(text: &str) -> syn::Result<Source> {
        let file = syn::parse_file(text)?;
        let mut paths = Paths { found: Vec::new(), module: Vec::new() };
        paths.visit_file(&file);

        Ok(Source { product_paths: paths.found, modules: modules_in(&file.items, Path::new(""), false) })
    }

    /// Returns the paths outside of tests that refer to this crate, relative to its root: `crate::a::b` in any module,
    /// and `super::a` in a module of the first level. `module` is the path of this file's module.
    pub(crate) fn crate_paths(&self, module: &[String]) -> Vec<Vec<String>> {
        self.product_paths.iter().filter_map(|(inline, path)| resolve([module, inline].concat(), path)).collect()
    }
}

/// Returns the path relative to the crate root. `None` if it refers to another crate or to the module itself.
fn resolve(module: Vec<String>, path: &[String]) -> Option<Vec<String>> {
    let mut base = match path.first()?.as_str() {
        "crate" => Vec::new(),
        "super" | "self" => module,
        _ => return None,
    };
    let mut rest = path;
    while let Some((first, others)) = rest.split_first() {
        match first.as_str() {
            "crate" | "self" => {}
            "super" => {
                base.pop();
            }
            _ => break,
        }
        rest = others;
    }
    base.extend_from_slice(rest);
    (!base.is_empty()).then_some(base)
}

struct Paths {
    /// The paths, each with the module that contains it.
    found: Vec<(Vec<String>, Vec<String>)>,
    module: Vec<String>,
}

impl Paths {
    fn add(&mut self, path: Vec<String>) {
        self.found.push((self.module.clone(), path));
    }

    fn add_tree(&mut self, prefix: &[String], tree: &UseTree) {
        let with = |name: String| [prefix, &[name]].concat();
        match tree {
            UseTree::Path(path) => self.add_tree(&with(path.ident.to_string()), &path.tree),
            UseTree::Name(name) => self.add(with(name.ident.to_string())),
            UseTree::Rename(rename) => self.add(with(rename.ident.to_string())),
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.add_tree(prefix, tree)),
            _ => self.add(prefix.to_vec()),
        }
    }
}

impl<'ast> Visit<'ast> for Paths {
    fn visit_item(&mut self, item: &'ast Item) {
        if !is_test(attributes(item)) {
            visit::visit_item(self, item);
        }
    }

    fn visit_item_mod(&mut self, item: &'ast ItemMod) {
        self.module.push(item.ident.to_string());
        visit::visit_item_mod(self, item);
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        self.add_tree(&[], &item.tree);
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        self.add(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &'ast Macro) {
        for path in paths_in(call.tokens.clone()) {
            self.add(path);
        }
        visit::visit_macro(self, call);
    }
}

/// Returns all names and paths (names joined by `::`) in a stream of tokens, at any depth.
fn paths_in(tokens: TokenStream) -> Vec<Vec<String>> {
    let mut paths: Vec<Vec<String>> = Vec::new();
    let mut colons = 0;
    let mut continues = false;
    for token in tokens {
        match token {
            TokenTree::Ident(name) => {
                match paths.last_mut() {
                    Some(path) if continues && colons == 2 => path.push(name.to_string()),
                    _ => paths.push(vec![name.to_string()]),
                }
                (colons, continues) = (0, true);
            }
            TokenTree::Punct(punct) if punct.as_char() == ':' => colons += 1,
            TokenTree::Group(group) => {
                paths.extend(paths_in(group.stream()));
                (colons, continues) = (0, false);
            }
            _ => (colons, continues) = (0, false),
        }
    }
    paths
}

/// Returns the possible files of the `mod` declarations, including files that do not exist.
pub(crate) fn modules_declared(source: &Source, path: &Path, is_target: bool) -> Vec<PathBuf> {
    source.modules.iter().flat_map(|module| module.files(path, is_target)).collect()
}

/// Like [`modules_declared`], but only for modules that are compiled only for tests.
pub(crate) fn test_modules_declared(source: &Source, path: &Path, is_target: bool) -> Vec<PathBuf> {
    source.modules.iter().filter(|module| module.is_test).flat_map(|module| module.files(path, is_target)).collect()
}

impl Module {
    /// Returns the possible files of this module, if the file `parent` declares it.
    fn files(&self, parent: &Path, is_target: bool) -> Vec<PathBuf> {
        let Some(folder) = parent.parent() else { return Vec::new() };
        if let Some(path) = &self.path_attribute {
            return vec![folder.join(path)];
        }

        let stem = parent.file_stem().unwrap_or_default();
        let own_folder = if is_target || stem == "mod" { folder.to_path_buf() } else { folder.join(stem) };
        let module = own_folder.join(&self.path);
        vec![module.with_extension("rs"), module.join("mod.rs")]
    }
}

fn modules_in(items: &[Item], inline: &Path, is_in_test: bool) -> Vec<Module> {
    let mut modules = Vec::new();
    for item in items {
        let Item::Mod(module) = item else { continue };
        let path = inline.join(module.ident.to_string());
        let is_test = is_in_test || is_test(&module.attrs);
        match &module.content {
            Some((_, items)) => modules.extend(modules_in(items, &path, is_test)),
            None => modules.push(Module { path, path_attribute: path_attribute(&module.attrs), is_test }),
        }
    }
    modules
}

fn path_attribute(attributes: &[Attribute]) -> Option<String> {
    attributes.iter().find_map(|attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("path") => match &pair.value {
            Expr::Lit(ExprLit { lit: Lit::Str(path), .. }) => Some(path.value()),
            _ => None,
        },
        _ => None,
    })
}

/// Returns whether one of the attributes marks a test: `#[test]`, `#[tokio::test]`, `#[cfg(test)]` or
/// `#[cfg(all(test, …))]`, but not `#[cfg(not(test))]`.
fn is_test(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| match &attribute.meta {
        Meta::List(list) if list.path.is_ident("cfg") => {
            let names = paths_in(list.tokens.clone());
            let has = |name: &str| names.iter().any(|path| path == &[name]);
            has("test") && !has("not") && !has("any")
        }
        meta => meta.path().segments.last().is_some_and(|segment| segment.ident == "test"),
    })
}

fn attributes(item: &Item) -> &[Attribute] {
    match item {
        Item::Const(item) => &item.attrs,
        Item::Enum(item) => &item.attrs,
        Item::Fn(ItemFn { attrs, .. }) => attrs,
        Item::Impl(item) => &item.attrs,
        Item::Macro(item) => &item.attrs,
        Item::Mod(item) => &item.attrs,
        Item::Static(item) => &item.attrs,
        Item::Struct(item) => &item.attrs,
        Item::Trait(item) => &item.attrs,
        Item::Type(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        _ => &[],
    }
}
