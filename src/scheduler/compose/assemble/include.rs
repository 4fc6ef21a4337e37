//! Resolves `include`: another project is loaded in its own folder with its own `.env`, and its
//! services and resources are added to the document.

use std::path::{Path, PathBuf};

use super::documents::{Scope, assemble, local_path, section};
use super::merge;
use crate::context::Context;
use crate::decode::{SECTIONS, check_keys, check_top_level};
use crate::limits::DEPTH_MAX;
use crate::syntax::env_file;
use crate::syntax::yaml::{self, Document};
use crate::tree::{Entries, Form, Node, Value};
use crate::{Error, Mapping};

pub(super) fn resolve(
    document: &mut Document,
    path: &Path,
    scope: &Scope<'_>,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    let Some(include) = document.root.remove("include") else { return Ok(()) };
    let including = [scope.including, &[path.to_owned()]].concat();
    for entry in items(Some(&include), "include")? {
        let included = load(entry, &Scope { including: &including, ..*scope }, context)?;
        import(included, document, context)?;
    }
    Ok(())
}

fn items<'a>(node: Option<&'a Node>, key: &str) -> Result<&'a [Node], Error> {
    let Some(node) = node else { return Ok(&[]) };
    match &node.value {
        Value::List(items) => Ok(items),
        Value::Null => Ok(&[]),
        _ => Err(node.error(format!(
            "{key} is {}, but must be a list; begin each entry with a dash",
            node.kind()
        ))),
    }
}

fn load(entry: &Node, outer: &Scope<'_>, context: &mut Context<'_>) -> Result<Node, Error> {
    check_keys(entry, "include", &["path", "project_directory", "env_file"])?;
    if outer.including.len() > DEPTH_MAX {
        return Err(entry.error(format!("`include` is nested deeper than {DEPTH_MAX}; nest less")));
    }
    let mut files = Vec::new();
    for name in items(entry.get("path"), "path")? {
        let path = local_path(name, outer.folder)?;
        if outer.including.contains(&path) {
            let chain = outer.including.iter().chain([&path]);
            let chain: Vec<_> = chain.map(|path| context.place_of(path).to_string()).collect();
            let chain = chain.join(" -> ");
            return Err(name.error(format!("`include` forms a cycle: {chain}; remove one of them")));
        }
        let source = context.read(&path, Some(&name.place))?;
        files.push((path, yaml::parse(&source, context)?));
    }
    let folder: PathBuf = match (files.first(), entry.get("project_directory")) {
        (None, _) => return Err(entry.error("this entry of include lacks a `path`; add one")),
        (_, Some(folder)) => local_path(folder, outer.folder)?,
        (Some((first, _)), None) => first.parent().unwrap_or(first).to_owned(),
    };
    let variables = variables(entry, &folder, outer, context)?;
    let scope = Scope { folder: &folder, variables: &variables, including: outer.including };
    let mut root = assemble(files, &scope, context)?;
    check_top_level(&root)?;
    check_standby(&root)?;
    pass_variables(&mut root, &variables, context)?;
    Ok(root)
}

/// The top-level extensions of an included file are dropped. With this one, its user would rely on a standby that doesn't exist.
fn check_standby(root: &Node) -> Result<(), Error> {
    let mut entries = root.entries().into_iter().flatten();
    match entries.find(|(key, _)| key.to_lowercase().replace(['-', '_'], "") == "xstandby") {
        Some((_, node)) => Err(node.error(
            "x-standby has no effect in an included file; move it to the file that has `include`",
        )),
        None => Ok(()),
    }
}

/// Returns the outer variables, and below them those of the included project's env files.
fn variables(
    entry: &Node,
    folder: &Path,
    outer: &Scope<'_>,
    context: &mut Context<'_>,
) -> Result<Mapping, Error> {
    let named = items(entry.get("env_file"), "env_file")?.iter();
    let mut paths = named.map(|n| local_path(n, outer.folder)).collect::<Result<Vec<_>, _>>()?;
    if paths.is_empty() {
        paths.extend(Some(folder.join(".env")).filter(|path| context.files.has(path)));
    }
    let mut variables = Mapping::new();
    for path in paths {
        let source = context.read(&path, Some(&entry.place))?;
        env_file::parse(&source, &[outer.variables], &mut variables, context)?;
    }
    let bytes = outer.variables.iter().map(|(name, value)| name.len() + value.len()).sum();
    context.spend(0, bytes, &entry.place)?;
    variables.extend(outer.variables.clone());
    Ok(variables)
}

/// Takes the values that must come from the included project's variables while those are at hand.
fn pass_variables(
    root: &mut Node,
    variables: &Mapping,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    root.visit("services.*.environment", &mut |environment| {
        // Docker Compose does this for the list form only.
        let is_listed = environment.form == Form::Listed;
        for (name, node) in environment.entries_mut().filter(|_| is_listed).into_iter().flatten() {
            if let Some(value) = variables.get(name).filter(|_| node.is_null()) {
                context.spend(0, value.len(), &node.place)?;
                node.value = value.as_str().into();
            }
        }
        Ok(())
    })?;
    for pattern in ["secrets.*.environment", "configs.*.environment"] {
        root.visit(pattern, &mut |node| {
            if let Some((name, value)) = node.text().and_then(|n| variables.get_key_value(n)) {
                context.spend(0, value.len(), &node.place)?;
                context.included_variables.insert(name.clone(), value.clone());
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Adds the included services and resources. The document's own keys win.
fn import(
    mut included: Node,
    document: &mut Document,
    context: &mut Context<'_>,
) -> Result<(), Error> {
    for key in SECTIONS {
        let Some(mut from) = included.remove(key).filter(|from| !from.is_null()) else { continue };
        document.root.set_default(key, Value::Map(Entries::new()));
        let Some(to) = document.root.get_mut(key) else { continue };
        let to = section(to, key)?;
        for (name, mut node) in std::mem::take(section(&mut from, key)?) {
            if let Some(own) = to.remove(&name) {
                match document.resets.within(key, &name) {
                    Some(resets) if resets.whole => node.value = Value::Null,
                    Some(resets) => resets.apply(&mut node, context),
                    None => {}
                }
                merge::merge(&mut node, own, &[key, &name], context)?;
            }
            to.insert(name, node);
        }
    }
    Ok(())
}
