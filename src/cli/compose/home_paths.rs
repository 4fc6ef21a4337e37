//! Decides which paths `compose home` copies, and what it asks first.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use engines::volumes::{PathFacts, PathKind, PathRequest, Remote};
use fleet_types::DataHome;
use fleet_types::api::{HomePath, Relocation};

/// What happens to the paths of the home host.
#[derive(Debug, Default)]
pub(super) struct PathPlan {
    /// The paths to copy. None is in another.
    pub copies: Vec<String>,
    /// The mounted paths in them, each with its copy.
    nested: Vec<(String, String)>,
    /// The services that have to stop meanwhile.
    pub users: BTreeSet<String>,
    /// The sentences to which the user has to agree.
    pub doubts: Vec<String>,
}

/// What the two hosts have at one path.
#[derive(Default)]
pub(super) struct Compared {
    path: String,
    used: HomePath,
    /// `None` if the old host can't be reached.
    here: Option<PathFacts>,
    there: PathFacts,
    /// Whether the path travels, and has other content on the new host.
    differs: bool,
}

/// Asks the hosts about all paths. A folder comes before the paths in it.
pub(super) async fn compare(
    relocation: &Relocation,
    source: Option<&Remote>,
    target: &Remote,
) -> Result<Vec<Compared>> {
    let mut all = Vec::new();
    for (path, used) in &relocation.paths {
        let one = async {
            let there: PathFacts = target.ask_path(path, PathRequest::Look).await?;
            let (mut here, mut differs) = (None, false);
            if let Some(source) = source {
                here = Some(source.ask_path(path, PathRequest::Look).await?);
                if used.travels && !used.is_written && !there.kind.is_free() {
                    let own: Option<String> = source.ask_path(path, PathRequest::Hash).await?;
                    let other: Option<String> = target.ask_path(path, PathRequest::Hash).await?;
                    differs = own.is_none() || own != other;
                }
            }
            anyhow::Ok(Compared { path: path.clone(), used: used.clone(), here, there, differs })
        };
        all.push(one.await.with_context(|| format!("Error looking at {path}"))?);
    }
    Ok(all)
}

/// Fails if the services would get old data, or if a copy would split or miss data.
pub(super) fn plan(relocation: &Relocation, all: &[Compared], to: &str) -> Result<PathPlan> {
    check_marks(all, to)?;
    let mut plan = PathPlan::default();
    for compared in all {
        plan.add(compared, relocation.from.as_deref(), to);
    }
    plan.check_links(all, to)?;
    if relocation.may_lack_paths {
        plan.doubts.push(format!(
            "Only {} written paths are known, so the data of services that are not deployed may stay behind.",
            DataHome::PATHS_MAX
        ));
    }
    Ok(plan)
}

fn check_marks(all: &[Compared], to: &str) -> Result<()> {
    let taken = all.iter().filter(|one| !one.there.kind.is_free());
    let marked = taken
        .filter_map(|one| Some((one.path.as_str(), one.there.mark.as_ref()?.to_string_lossy())));
    let (paths, marks): (Vec<_>, Vec<_>) = marked.unzip();
    if !paths.is_empty() {
        bail!(
            "An earlier move has left {} on {to}, which may be incomplete or out of date. Move that aside, and \
             try again. If it is the data that counts, delete {} instead",
            paths.join(", "),
            marks.join(", ")
        );
    }
    Ok(())
}

impl PathPlan {
    /// Fails if a mounted path has not arrived with its folder. An absolute link may lead elsewhere on the new host.
    pub(super) async fn check_arrival(&self, target: &Remote) -> Result<()> {
        for (inner, outer) in &self.nested {
            let failure =
                || format!("{inner} doesn't lead into the copy of {outer}, so the home host stays");
            let folder: PathFacts = target.ask_path(outer, PathRequest::Look).await?;
            let found: PathFacts =
                target.ask_path(inner, PathRequest::Look).await.with_context(failure)?;
            if !found.real.starts_with(folder.real) {
                bail!(failure());
            }
        }
        Ok(())
    }

    /// The copy that is this path or contains it.
    fn copy_with(&self, path: &str) -> Option<&String> {
        self.copies.iter().find(|outer| Path::new(path).starts_with(outer))
    }

    fn add(&mut self, compared: &Compared, from: Option<&str>, to: &str) {
        let Compared { path, used, here, there, differs } = compared;
        let list = |names: &BTreeSet<String>| Vec::from_iter(names.clone()).join(", ");
        if let Some(from) = from.filter(|_| !used.other_projects.is_empty()) {
            self.doubts.push(format!(
                "{path} would exist twice, because it stays on {from} as data of the project {}.",
                list(&used.other_projects)
            ));
        }
        if let Some(outer) = self.copy_with(path).cloned() {
            let exists = here
                .as_ref()
                .is_some_and(|facts| !matches!(facts.kind, PathKind::Nothing | PathKind::Special));
            self.nested.extend(exists.then(|| (path.clone(), outer)));
            return self.users.extend(used.users.clone());
        }
        let users = if used.users.is_empty() { "a later \"up\"".into() } else { list(&used.users) };
        let (here, is_free) = (here.as_ref().map(|facts| facts.kind), there.kind.is_free());
        let can_copy = is_free && here.is_some_and(|kind| kind != PathKind::Special);
        match (here, from) {
            (Some(PathKind::Nothing), _) => {}
            (Some(PathKind::EmptyFolder), _) if !used.is_written => {}
            // An empty folder has an owner too, and its service may fill it while it stops.
            _ if can_copy && used.is_written => {
                self.copies.push(path.clone());
                self.users.extend(used.users.clone());
            }
            _ if can_copy && used.travels => self.copies.push(path.clone()),
            _ if is_free => self.doubts.push(format!(
                "{path} is missing or empty on {to}, so {users} would start without its content."
            )),
            (None, Some(from)) if used.is_written => self.doubts.push(format!(
                "{users} would get the {path} of {to}. {from} is down, and may have newer data."
            )),
            (_, Some(from)) if used.is_written || *differs => self.doubts.push(format!(
                "{to} has its own {path}, so {users} would get that, and not the one on {from}."
            )),
            _ => {}
        }
    }

    /// A copy follows a symbolic link at its top, and keeps those below it as links.
    fn check_links(&self, all: &[Compared], to: &str) -> Result<()> {
        let present = all.iter().filter_map(|one| {
            let here = one.here.as_ref().filter(|here| here.kind != PathKind::Nothing)?;
            Some((one, &here.real, self.copy_with(&one.path)))
        });
        let present: Vec<_> = present.collect();
        for (outer, outer_real, outer_copy) in &present {
            for (inner, real, copy) in &present {
                let is_inside = real.starts_with(outer_real);
                let is_data = inner.used.is_written || outer.used.is_written;
                let is_linked = !Path::new(&inner.path).starts_with(&outer.path);
                let (inner, outer, real) = (&inner.path, &outer.path, real.display());
                let why = if *copy == Some(outer) && !is_inside {
                    format!("{inner} leads to {real}, which a copy of {outer} would leave behind")
                } else if is_inside && is_linked && is_data && copy != outer_copy {
                    format!(
                        "{inner} and {outer} share {real} through a link, so copies would split that data"
                    )
                } else {
                    continue;
                };
                bail!(
                    "{why}. Mount the real path and remove the link. Or stop the project, copy the data and the \
                     link to {to} yourself, and agree with --yes"
                );
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A written folder that the new host lacks.
    fn data(path: &str, real: &str) -> Compared {
        let here =
            Some(PathFacts { kind: PathKind::Folder, real: real.into(), ..PathFacts::default() });
        let used = HomePath { is_written: true, ..HomePath::default() };
        Compared { path: path.into(), used, here, ..Compared::default() }
    }

    fn planned(all: &[Compared]) -> Result<PathPlan> {
        plan(&Relocation { from: Some("h1".into()), ..Relocation::default() }, all, "h2")
    }

    #[test]
    fn links_that_would_split_data_or_leave_it_behind_are_refused() {
        let error = |all: &[Compared]| planned(all).unwrap_err().to_string();
        assert!(error(&[data("/a", "/a"), data("/a/db", "/disk/db")]).contains("leave behind"));
        assert!(error(&[data("/a", "/a"), data("/b", "/a/db")]).contains("split"));
        let harmless =
            [data("/a", "/x"), data("/a/1", "/x/1"), data("/a/now", "/x/1"), data("/b", "/y")];
        assert_eq!(planned(&harmless).unwrap().copies, ["/a", "/b"]);
    }

    #[test]
    fn the_user_is_asked_about_a_travelling_path_only_if_it_differs() {
        for differs in [false, true] {
            let used = HomePath { travels: true, ..HomePath::default() };
            let there = PathFacts { kind: PathKind::Folder, ..PathFacts::default() };
            let plan = planned(&[Compared { used, there, differs, ..data("/a", "/a") }]).unwrap();
            assert_eq!((plan.copies.len(), plan.doubts.len()), (0, usize::from(differs)));
        }
    }
}
