//! Which member owns a node name (pure).
//!
//! Gossip identifies members by id, the catalog identifies nodes by name. Two members may therefore
//! have the same name, for example when a host was replaced. One of them owns the name. If the
//! other member is alive too, it is refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::model::{Member, MemberStatus};

/// Whether a member takes part in the cluster. A member that is about to leave takes part too.
pub fn is_there(member: &Member) -> bool {
    matches!(member.status, MemberStatus::Alive | MemberStatus::Leaving)
}

/// The name in lower case. Names are compared in this form.
pub fn folded(name: &str) -> String {
    name.to_lowercase()
}

/// Which members own their names, and which are refused.
#[derive(Debug, Default)]
pub struct Names {
    /// The owner of each name.
    pub owners: Vec<Arc<Member>>,
    /// Each living member whose name belongs to another living member, together with that owner.
    pub refused: Vec<(Arc<Member>, Arc<Member>)>,
}

impl Names {
    /// Finds the owner of each name. `known` gets a name and returns the id of the node with that
    /// name in the catalog. This function is only called for names that several living members
    /// have.
    ///
    /// If only one member is alive, it owns the name. If several members are alive, the member
    /// whose id is in the catalog keeps the name. If the catalog contains none of their ids, the
    /// member that joined first gets the name.
    pub fn of(members: &[Arc<Member>], known: impl Fn(&str) -> Option<String>) -> Self {
        let mut by_name: BTreeMap<String, Vec<&Arc<Member>>> = BTreeMap::new();
        for member in members {
            by_name.entry(folded(&member.name)).or_default().push(member);
        }
        let mut names = Self::default();
        for (name, group) in by_name {
            let mut living: Vec<_> = group.iter().copied().filter(|m| is_there(m)).collect();
            let owner = match living.len() {
                0 => group.into_iter().max_by_key(|m| (m.generation, &m.id)),
                1 => living.pop(),
                _ => {
                    let id = known(&name);
                    living.sort_by_key(|m| (Some(&m.id) != id.as_ref(), m.generation, &m.id));
                    Some(living.remove(0))
                }
            };
            let Some(owner) = owner else { continue };
            let refused = living.into_iter().filter(|m| m.id != owner.id);
            names.refused.extend(refused.map(|m| (Arc::clone(m), Arc::clone(owner))));
            names.owners.push(Arc::clone(owner));
        }
        names
    }

    /// Whether another living member owns the name of `member`.
    pub fn refuses(&self, member: &Member) -> bool {
        self.refused.iter().any(|(refused, _)| refused.id == member.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::member;

    /// Members (id, generation, status), the id in the catalog, the owner, the refused ones.
    type Row = (
        &'static [(&'static str, u64, MemberStatus)],
        Option<&'static str>,
        &'static str,
        &'static [&'static str],
    );

    #[test]
    fn each_name_has_one_owner() {
        use MemberStatus::{Alive, Failed, Leaving, Left};
        let rows: &[Row] = &[
            (&[("a", 1, Alive)], None, "a", &[]),
            (&[("a", 1, Failed), ("b", 2, Alive)], Some("a"), "b", &[]),
            (&[("a", 1, Left), ("b", 2, Alive)], Some("a"), "b", &[]),
            (&[("a", 1, Alive), ("b", 2, Alive)], Some("a"), "a", &["b"]),
            (&[("a", 1, Alive), ("b", 2, Alive)], Some("b"), "b", &["a"]),
            (&[("a", 1, Alive), ("b", 2, Alive)], Some("x"), "a", &["b"]),
            (&[("b", 1, Alive), ("a", 2, Alive), ("c", 3, Alive)], None, "b", &["a", "c"]),
            (&[("a", 1, Leaving), ("b", 2, Alive)], Some("a"), "a", &["b"]),
            (&[("a", 1, Failed), ("b", 2, Left)], Some("a"), "b", &[]),
            (&[("a", 3, Failed), ("b", 2, Left)], Some("b"), "a", &[]),
        ];
        for (members, known, owner, refused) in rows {
            let spelled = ["N1", "n1", "n1"];
            let all: Vec<Arc<Member>> = members
                .iter()
                .zip(spelled)
                .map(|((id, generation, status), name)| {
                    Arc::new(member(id, name, *generation, *status))
                })
                .collect();
            let names = Names::of(&all, |name| {
                assert_eq!(name, "n1", "names are compared in lower case");
                known.map(str::to_owned)
            });
            let owners: Vec<&str> = names.owners.iter().map(|m| m.id.as_str()).collect();
            let turned: Vec<&str> = names.refused.iter().map(|(m, _)| m.id.as_str()).collect();
            assert_eq!(owners, [*owner], "{members:?}");
            assert_eq!(turned, *refused, "{members:?}");
        }
    }
}
