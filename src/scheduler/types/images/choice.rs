//! Decides whether a deployed service keeps its image (pure).
//!
//! It does, unless somebody has asked for another one for this project. A tag that has moved is no such request, with
//! one exception: a user has made the image by hand. The command line collects the facts, and carries the choice out.
//!
//! If a service has `build` and the user has built its image name by hand, `up` builds the project's directory, because the local
//! image may come from another branch. With `--no-build`, it sends the local image. The `up` after a `compose build` may come
//! from another machine; if the only host with that build is down, it is refused until the user passes `--build`.

use crate::records::Image;

/// How an Engine has got an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provenance {
    /// A user has built or loaded it.
    ByHand,
    /// It comes from a registry.
    Pulled,
    /// Portolan has brought it, for this project or for another one.
    Brought,
}

/// Other bytes than the service's, at which its image's name points on one Engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tag {
    /// The Engine's key in [`Image::tags_seen`].
    pub engine: String,
    /// Whether the Engine is on the machine of the command.
    pub is_local: bool,
    /// The image's id.
    pub id: String,
    /// When the image was last built or tagged, in seconds since 1970.
    pub changed_at: u64,
    /// How it came there.
    pub provenance: Provenance,
}

/// What is known of one image of a deployed service.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// What the service has, from [`ImageMemory::present`](super::ImageMemory::present).
    pub stored: &'a Image,
    /// What a build or a pull has ordered for it.
    pub ordered: Option<&'a Image>,
    /// Whether the service has `build`, and the command may build.
    pub can_build: bool,
    /// Whether the servers remember orders. With earlier ones, only a host's tag tells of a build or a pull.
    pub has_memory: bool,
    /// What the Engines have under the name.
    pub tags: &'a [Tag],
}

/// Which image the service gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The one that it has.
    Stored,
    /// The ordered one.
    Ordered,
    /// That of the tag with this index.
    Tag(usize),
    /// A new build of the project's folder.
    Build,
}

impl Situation<'_> {
    /// Chooses the image. Of several requests, the latest counts.
    pub fn choose(&self) -> Choice {
        let requests = self.tags.iter().enumerate().filter(|(_, tag)| self.is_request(tag));
        let latest = requests.max_by_key(|(_, tag)| tag.changed_at);
        let is_outdated =
            |tag: &Tag| self.ordered.is_some_and(|order| order.resolved_at > tag.changed_at);

        match latest.filter(|(_, tag)| !is_outdated(tag)) {
            // The local image may be that of another branch.
            Some((_, tag)) if self.can_build && tag.provenance == Provenance::ByHand => {
                Choice::Build
            }
            Some((index, _)) => Choice::Tag(index),
            None if self.ordered.is_some() => Choice::Ordered,
            None => Choice::Stored,
        }
    }

    fn is_request(&self, tag: &Tag) -> bool {
        let counts = match tag.provenance {
            // A build on another machine says nothing about this machine's folder.
            Provenance::ByHand => tag.is_local || !self.can_build,
            Provenance::Brought => !self.has_memory,
            Provenance::Pulled => false,
        };
        counts && has_moved(self.stored, &tag.engine, &tag.id, tag.changed_at)
    }
}

/// Whether the name on an Engine was pointed at the image `id` since the last command has looked.
///
/// Hosts get a new image by its digest or as a copy, and their tags stay at the old one. Such a tag must not take the
/// service back. If no command has seen this Engine, the times decide.
pub fn has_moved(stored: &Image, engine: &str, id: &str, changed_at: u64) -> bool {
    match stored.tags_seen.get(engine) {
        Some(seen) => seen != id,
        None => changed_at > stored.resolved_at,
    }
}

#[cfg(test)]
mod tests {
    use super::Provenance::{Brought, ByHand, Pulled};
    use super::*;

    fn stored() -> Image {
        let tags_seen = [("home".to_owned(), "stale".to_owned())].into();
        Image { tags_seen, resolved_at: 30, ..Image::default() }
    }

    fn tag(engine: &str, id: &str, changed_at: u64, provenance: Provenance) -> Tag {
        let is_local = engine == "laptop";
        Tag { engine: engine.to_owned(), is_local, id: id.to_owned(), changed_at, provenance }
    }

    #[test]
    fn only_a_tag_that_was_moved_by_hand_is_a_request() {
        for (tag, without_build, with_build) in [
            (tag("home", "stale", 40, ByHand), Choice::Stored, Choice::Stored),
            (tag("home", "older, but tagged anew", 10, ByHand), Choice::Tag(0), Choice::Stored),
            (tag("home", "of another project", 40, Brought), Choice::Stored, Choice::Stored),
            (tag("home", "new", 40, Pulled), Choice::Stored, Choice::Stored),
            (tag("laptop", "old", 10, ByHand), Choice::Stored, Choice::Stored),
            (tag("laptop", "new", 40, ByHand), Choice::Tag(0), Choice::Build),
            (tag("laptop", "new", 40, Pulled), Choice::Stored, Choice::Stored),
        ] {
            let tags = &[tag];
            let stored = &stored();
            let choices = [false, true].map(|can_build| {
                Situation { stored, ordered: None, can_build, has_memory: true, tags }.choose()
            });
            assert_eq!(choices, [without_build, with_build], "{tags:?}");
        }
    }

    #[test]
    fn of_an_order_and_an_image_by_hand_the_later_one_counts() {
        let ordered = Some(&Image { resolved_at: 50, ..Image::default() });
        for (changed_at, expected) in [(40, Choice::Ordered), (60, Choice::Tag(0))] {
            let tags = &[tag("laptop", "new", changed_at, ByHand)];
            let stored = &stored();
            let situation = Situation { stored, ordered, can_build: false, has_memory: true, tags };
            assert_eq!(situation.choose(), expected);
        }
    }

    #[test]
    fn with_servers_that_remember_no_order_a_build_on_a_host_still_counts() {
        let tags = &[tag("home", "new", 40, Brought)];
        let stored = &stored();
        let situation =
            Situation { stored, ordered: None, can_build: true, has_memory: false, tags };
        assert_eq!(situation.choose(), Choice::Tag(0));
    }
}
