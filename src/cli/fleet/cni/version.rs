//! The versions of CNI.

use super::answer::{Failure, INCOMPATIBLE_VERSION};

/// A version of CNI that this program speaks. A later one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    V0_3_0,
    V0_3_1,
    V0_4_0,
    V1_0_0,
    V1_1_0,
}

impl Version {
    pub(super) const ALL: [Self; 5] =
        [Self::V0_3_0, Self::V0_3_1, Self::V0_4_0, Self::V1_0_0, Self::V1_1_0];
    pub(super) const NEWEST: Self = Self::V1_1_0;

    /// Finds the version with this name. A configuration without a version has the first one, 0.1.0.
    pub(super) fn parse(name: Option<&str>) -> Result<Self, Failure> {
        let name = name.unwrap_or("0.1.0");
        Self::ALL.into_iter().find(|version| version.name() == name).ok_or_else(|| {
            let all = Self::ALL.map(Self::name).join(", ");
            let why = format!("cniVersion {name} is not supported; choose one of {all}");
            Failure::new(INCOMPATIBLE_VERSION, why)
        })
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::V0_3_0 => "0.3.0",
            Self::V0_3_1 => "0.3.1",
            Self::V0_4_0 => "0.4.0",
            Self::V1_0_0 => "1.0.0",
            Self::V1_1_0 => "1.1.0",
        }
    }

    /// The first version that has this command. `None` if no version has it.
    pub(super) fn of_command(command: &str) -> Option<Self> {
        match command {
            "ADD" | "DEL" => Some(Self::V0_3_0),
            "CHECK" => Some(Self::V0_4_0),
            "GC" | "STATUS" => Some(Self::V1_1_0),
            _ => None,
        }
    }
}
