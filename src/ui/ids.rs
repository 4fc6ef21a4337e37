//! The ids by which a live page recognizes its notices and rows after a change.
//!
//! `live.js` changes a page in place. It matches elements without an id by their positions, so a new line at the top
//! of a list would give each line below it the text and the link of its neighbour. With an id, a line moves as a
//! whole, and its link keeps the focus. The id comes from the link's target, because the text may change.

use std::collections::BTreeMap;

use super::text::digest;

/// The ids of one page. It counts how often each has been taken.
#[derive(Debug, Default)]
pub(crate) struct Ids(BTreeMap<String, usize>);

impl Ids {
    /// Returns a new id for a line whose link leads to `target`. Lines of one kind of list with the same target are
    /// numbered. They may be confused with each other, which leads nobody to another page.
    pub(crate) fn take(&mut self, list: &str, target: &str) -> String {
        let name = digest(&format!("{list} {target}"));
        let count = self.0.entry(name.clone()).or_default();
        *count += 1;
        format!("i{name}-{count}")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use askama::Template as _;

    use crate::view::{Body, Cell, Link, Notice, Page, Table, Tone};

    /// The ids in a page that has a notice, a row with a link and a row with a button for each target.
    fn ids(text: &str, targets: &[&str]) -> Vec<String> {
        let links = || targets.iter().map(|target| Link::new("Open", (*target).to_owned()));
        let notice = |link| Notice { link: Some(link), ..Notice::new(Tone::Bad, text) };
        let with_link = |link: Link| vec![Cell::link(text, link.href)];
        let with_button = |link| vec![Cell::new(text), Cell::actions(vec![link])];
        let mut page = Page::section("Overview");
        page.add("", Body::Notices(links().map(notice).collect()));
        page.add("", Body::Table(Table::new(&["Name"], links().map(with_link))));
        page.add("", Body::Table(Table::new(&["Version", "Actions"], links().map(with_button))));
        let html = page.render().unwrap();
        let id = |rest: &str| rest.split_once('"').unwrap().0.to_owned();
        html.split(" id=\"").skip(1).map(id).collect()
    }

    #[test]
    fn a_line_keeps_its_id_when_its_text_and_its_neighbours_change() {
        let (before, after) = (ids("restarts", &["b"]), ids("has exited", &["a", "b"]));
        assert_eq!(before, after.into_iter().skip(1).step_by(2).collect::<Vec<_>>());
        assert_eq!(before.len(), 3);
    }

    #[test]
    fn lines_with_the_same_target_have_different_ids() {
        assert_eq!(BTreeSet::from_iter(ids("fails", &["a", "a"])).len(), 6);
    }
}
