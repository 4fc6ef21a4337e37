//! Decides whether another user may connect to a Unix socket, as the kernel would.
//!
//! The agent can't try it out, because it lacks the capability to act as another user. Source: Linux,
//! `acl(5)`, "Access check algorithm".

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::io::Errno;

const WRITE: u32 = 2;
const SEARCH: u32 = 1;

/// The tags of the entries of an access control list that the mode of a file doesn't show.
const NAMED_USER: u16 = 2;
const OWNING_GROUP: u16 = 4;
const NAMED_GROUP: u16 = 8;
/// Maximum length of an access control list that is read, in bytes. It holds 511 entries.
const LIST_BYTES_MAX: usize = 4096;

/// Who may do what with a file.
struct Permissions {
    owner: u32,
    group: u32,
    mode: u32,
    /// The access control list: the tag, the id and the rights of each entry.
    list: Vec<(u16, u32, u32)>,
}

/// Whether a user who is not root may write to the socket, and may enter all folders above it.
pub(super) fn may_connect(socket: &Path, user: u32, groups: &BTreeSet<u32>) -> bool {
    let allows = |path: &Path, right| {
        Permissions::read(path).is_some_and(|found| found.allows(user, groups, right))
    };
    socket.canonicalize().is_ok_and(|socket| {
        allows(&socket, WRITE) && socket.ancestors().skip(1).all(|folder| allows(folder, SEARCH))
    })
}

/// Whether a user without any group may connect to the socket.
pub(super) fn is_open_to_all(socket: &Path) -> bool {
    // No file belongs to this id, because it means "unchanged" to `chown`.
    may_connect(socket, u32::MAX, &BTreeSet::new())
}

impl Permissions {
    fn read(path: &Path) -> Option<Self> {
        let file = path.metadata().ok()?;
        let mut bytes = [0_u8; LIST_BYTES_MAX];
        let length = match rustix::fs::getxattr(path, "system.posix_acl_access", &mut bytes[..]) {
            Ok(length) => length,
            Err(Errno::NODATA | Errno::NOTSUP) => 0,
            Err(_) => return None,
        };
        // The entries follow the number of the version.
        let (entries, _) = bytes.get(4..length).unwrap_or_default().as_chunks::<8>();
        let list = entries.iter().map(|entry| {
            let id = u32::from_le_bytes([entry[4], entry[5], entry[6], entry[7]]);
            (u16::from_le_bytes([entry[0], entry[1]]), id, u32::from(entry[2]))
        });
        Some(Self { owner: file.uid(), group: file.gid(), mode: file.mode(), list: list.collect() })
    }

    fn allows(&self, user: u32, groups: &BTreeSet<u32>, right: u32) -> bool {
        let has = |rights: u32| rights & right != 0;
        if user == self.owner {
            return has(self.mode >> 6);
        }
        // With a list, these bits are the most that any of its entries gives.
        let mask = self.mode >> 3;
        let named = self.list.iter().find(|(tag, id, _)| (*tag, *id) == (NAMED_USER, user));
        if let Some((.., rights)) = named {
            return has(rights & mask);
        }
        let plain = [(OWNING_GROUP, 0, mask)];
        let list = if self.list.is_empty() { &plain[..] } else { &self.list };
        let of_groups = list.iter().filter(|(tag, id, _)| match *tag {
            OWNING_GROUP => groups.contains(&self.group),
            NAMED_GROUP => groups.contains(id),
            _ => false,
        });
        let rights = of_groups.map(|(.., rights)| rights & mask).reduce(|all, one| all | one);
        has(rights.unwrap_or(self.mode))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_class_that_matches_decides() {
        let list = [(NAMED_USER, 7, 6), (OWNING_GROUP, 0, 0), (NAMED_GROUP, 30, 6)];
        for (mode, list, user, group, want) in [
            (0o660, &[][..], 1, 9, true),
            (0o660, &[], 5, 20, true),
            (0o660, &[], 5, 9, false),
            (0o666, &[], 5, 9, true),
            (0o646, &[], 5, 20, false),
            (0o660, &list, 7, 9, true),
            (0o640, &list, 7, 9, false),
            (0o660, &list, 5, 20, false),
            (0o660, &list, 5, 30, true),
            (0o660, &list, 5, 9, false),
        ] {
            let file = Permissions { owner: 1, group: 20, mode, list: list.to_vec() };
            let found = file.allows(user, &[group].into(), WRITE);
            assert_eq!(found, want, "{mode:o} {list:?} {user} {group}");
        }
    }
}
