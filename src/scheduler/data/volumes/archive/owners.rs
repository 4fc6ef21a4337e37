//! Translates owners for an Engine with another range of users, so that containers see the same owners on both hosts.

use engines::volumes::{Result, UserRange, VolumeError};

use super::entry::{ACCESS_ACL, DEFAULT_ACL, Meta};

/// How many ids are translated. This is the size of the ranges that `useradd` and Docker give out.
const IDS: u32 = 1 << 16;
const CAPABILITIES: &[u8] = b"security.capability";
/// The start of the comment in which an archive names the range of its owners.
const COMMENT: &str = "portolan userns-remap ";
// Numbers of the kernel: `linux/posix_acl.h`.
const NAMED_USER: u8 = 0x02;
const NAMED_GROUP: u8 = 0x08;

/// The ranges of the host that has some files, and of the one that gets them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Owners {
    from: UserRange,
    to: UserRange,
}

impl Owners {
    pub(crate) fn new(from: UserRange, to: UserRange) -> Result<Self> {
        if from != to && (from.is_split || to.is_split) {
            return Err(VolumeError(format!(
                "the Engines have different ranges for userns-remap, and one of them doesn't begin with {IDS} ids \
                 in one line of /etc/subuid and /etc/subgid"
            )));
        }
        Ok(Self { from, to })
    }

    /// For an archive that names no range, and whose first entry is `first`. Its ids count from 0, unless that
    /// entry is in the host's range already, as in a backup that an earlier release has made there.
    pub(super) fn without_range(first: &Meta, to: UserRange) -> Self {
        let is_in = |id: u32, start: u32| id.checked_sub(start).is_some_and(|inside| inside < IDS);
        if to.is_split || is_in(first.uid, to.uid) || is_in(first.gid, to.gid) {
            return Self::default();
        }
        Self { from: UserRange::default(), to }
    }

    /// The range of the translated owners; `None` for an Engine without `userns-remap`.
    pub(super) fn remapped_to(self) -> Option<UserRange> {
        (self.to != UserRange::default()).then_some(self.to)
    }

    /// An id outside the range belongs to a user of the host, and stays.
    pub(super) fn translate(self, meta: &mut Meta) {
        let Self { from, to } = self;
        if from == to {
            return;
        }
        let (users, groups) = ((from.uid, to.uid), (from.gid, to.gid));
        (meta.uid, meta.gid) = (shift(meta.uid, users), shift(meta.gid, groups));
        for name in [ACCESS_ACL, DEFAULT_ACL] {
            let entries = meta.xattrs.get_mut(name).and_then(|acl| acl.get_mut(4..));
            for [tag, _, _, _, id @ ..] in entries.unwrap_or_default().as_chunks_mut::<8>().0 {
                match *tag {
                    NAMED_USER => *id = shift(u32::from_le_bytes(*id), users).to_le_bytes(),
                    NAMED_GROUP => *id = shift(u32::from_le_bytes(*id), groups).to_le_bytes(),
                    _ => {}
                }
            }
        }
        // Version 3 ends with the id of the root that has set them. For id 0, the kernel reports version 2.
        if let Some(value) = meta.xattrs.get_mut(CAPABILITIES)
            && let Some(Ok(root)) = value.get(20..).map(<[u8; 4]>::try_from)
        {
            value.truncate(20);
            match shift(u32::from_le_bytes(root), users) {
                0 => value[3] = 2,
                root => value.extend(root.to_le_bytes()),
            }
        }
    }
}

/// The comment with which an archive names a range.
pub(super) fn range_comment(UserRange { uid, gid, is_split }: UserRange) -> String {
    format!("{COMMENT}{uid}:{gid}{}", if is_split { " split" } else { "" })
}

/// The range that a comment names; `None` for the comment of another program.
pub(super) fn commented_range(comment: &[u8]) -> Option<UserRange> {
    let mut words = str::from_utf8(comment).ok()?.strip_prefix(COMMENT)?.split([':', ' ']);
    let (uid, gid) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    Some(UserRange { uid, gid, is_split: words.next() == Some("split") })
}

/// Whether a text such as `/etc/subuid` has a range that begins with this id and is long enough.
pub(crate) fn has_whole_range(ranges: &str, first: u32) -> bool {
    ranges.lines().any(|line| {
        let mut numbers = line.trim().split(':').skip(1).map_while(|text| text.parse::<u32>().ok());
        numbers.next() == Some(first) && numbers.next() >= Some(IDS)
    })
}

fn shift(id: u32, (from, to): (u32, u32)) -> u32 {
    let inside = id.checked_sub(from).filter(|inside| *inside < IDS);
    inside.and_then(|inside| to.checked_add(inside)).unwrap_or(id)
}

#[cfg(test)]
mod tests {
    use super::super::acl::encode;
    use super::*;

    #[test]
    fn a_range_in_several_parts_is_not_translated() {
        let ranges = "me:1000:1\nme:100000:65536\n";
        assert!(has_whole_range(ranges, 100_000) && !has_whole_range(ranges, 1000));
        let split = UserRange { uid: 1000, gid: 1000, is_split: true };
        assert!(
            Owners::new(split, split).is_ok() && Owners::new(split, UserRange::default()).is_err()
        );
    }

    #[test]
    fn an_archive_without_a_range_counts_from_0_unless_it_is_of_this_host() {
        for (first, is_split, expected) in
            [(999, false, 100_005), (100_999, false, 5), (0, true, 5)]
        {
            let owned_by = |id| Meta { uid: id, gid: id, ..Meta::default() };
            let (to, mut meta) = (UserRange { uid: 100_000, gid: 100_000, is_split }, owned_by(5));
            Owners::without_range(&owned_by(first), to).translate(&mut meta);
            assert_eq!((meta.uid, meta.gid), (expected, expected), "{first}");
            assert_eq!(commented_range(range_comment(to).as_bytes()), Some(to));
        }
    }

    #[test]
    fn only_the_ids_in_the_range_are_translated() {
        let acl = |text: &str| encode(text.as_bytes()).unwrap();
        let capabilities =
            |version, root: &[u8]| [&[1, 0, 0, version][..], &[7; 16], root].concat();
        let xattrs = [
            (ACCESS_ACL.to_vec(), acl("user::rw-,user:100005:r--,group:200006:r--")),
            (CAPABILITIES.to_vec(), capabilities(3, &100_000_u32.to_le_bytes())),
        ];
        let mut meta = Meta { uid: 100_070, gid: 1000, xattrs: xattrs.into(), ..Meta::default() };
        let from = UserRange { uid: 100_000, gid: 200_000, is_split: false };
        Owners { from, to: UserRange::default() }.translate(&mut meta);
        assert_eq!((meta.uid, meta.gid), (70, 1000));
        assert_eq!(meta.xattrs[ACCESS_ACL], acl("user::rw-,user:5:r--,group:6:r--"));
        assert_eq!(meta.xattrs[CAPABILITIES], capabilities(2, &[]));
    }
}
