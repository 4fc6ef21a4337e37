//! The interface through which the nemesis injects faults into a cluster.

use super::{AdminAction, Binary};
use crate::lab::LabError;
use crate::lab::clock::Skew;
use crate::lab::cuts::Cut;
use crate::lab::disk::DiskFault;
use crate::lab::pressure::Pressure;
use crate::lab::switch::LinkQuality;

/// The reason why a fault could not be injected or healed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FaultError {
    /// This cluster doesn't support the fault.
    #[error("not possible here")]
    Unsupported,
    /// The system under test refused with this message. That is legitimate during other faults.
    #[error("refused: {0}")]
    Refused(String),
    /// The lab failed, which fails the run.
    #[error(transparent)]
    Lab(#[from] LabError),
}

/// The result of injecting or healing a fault.
pub type FaultResult = Result<(), FaultError>;

/// A cluster into which faults can be injected.
///
/// Each fault kind calls these methods from its own thread. A method may block until it is done,
/// but should give up with an error after about ten seconds. All methods must be idempotent: the
/// nemesis may kill a dead node, start a running one, or heal a healthy one.
///
/// Methods with a default body are optional. They return [`FaultError::Unsupported`] by default.
pub trait Cluster: Sync {
    /// Returns the number of nodes.
    fn nodes(&self) -> usize;

    /// Returns the leader, if it can be determined quickly.
    fn leader(&self) -> Option<usize>;

    /// Returns a node's process id if the node is running or paused.
    fn pid(&self, node: usize) -> Option<u32>;

    /// Starts a node with its existing data, without waiting until it is ready.
    ///
    /// # Errors
    ///
    /// Fails if the node can't be started.
    fn start(&self, node: usize) -> FaultResult;

    /// Kills a node and waits until it has exited.
    ///
    /// # Errors
    ///
    /// Fails if the node can't be killed.
    fn kill(&self, node: usize) -> FaultResult;

    /// Asks a node to stop (SIGTERM) and waits a few seconds for it to exit.
    ///
    /// # Errors
    ///
    /// If the node doesn't exit in time, it is killed and [`FaultError::Refused`] is returned.
    fn terminate(&self, node: usize) -> FaultResult;

    /// Pauses a node (SIGSTOP).
    ///
    /// # Errors
    ///
    /// Returns [`FaultError::Refused`] if the node is not running.
    fn pause(&self, node: usize) -> FaultResult;

    /// Resumes a node (SIGCONT).
    ///
    /// # Errors
    ///
    /// Returns [`FaultError::Refused`] if the node is not running.
    fn resume(&self, node: usize) -> FaultResult;

    /// Replaces the set of links that are cut.
    ///
    /// # Errors
    ///
    /// Fails if the switch can't apply the cut.
    fn cut(&self, cut: &Cut) -> FaultResult;

    /// Returns the number of packets that cuts have dropped during the run. The nemesis uses it to
    /// verify that a partition had an effect.
    fn dropped(&self) -> Option<u64> {
        None
    }

    /// Sets the quality of the links between all nodes.
    ///
    /// # Errors
    ///
    /// Fails if the links can't be changed.
    fn link_quality(&self, link_quality: &LinkQuality) -> FaultResult {
        let _ = link_quality;
        Err(FaultError::Unsupported)
    }

    /// Skews a node's wall clock; [`Skew::NONE`] resets it.
    ///
    /// # Errors
    ///
    /// Fails if the clock can't be set.
    fn clock(&self, node: usize, skew: Skew) -> FaultResult {
        let _ = (node, skew);
        Err(FaultError::Unsupported)
    }

    /// Injects a disk fault on a node. A power cut also kills the node.
    ///
    /// # Errors
    ///
    /// Fails if the fault can't be injected.
    fn disk(&self, node: usize, fault: &DiskFault) -> FaultResult {
        let _ = (node, fault);
        Err(FaultError::Unsupported)
    }

    /// Heals a node's disk, checks its file system, and starts the node if it is down.
    ///
    /// # Errors
    ///
    /// Fails if the disk can't be repaired.
    fn heal_disk(&self, node: usize) -> FaultResult {
        let _ = node;
        Err(FaultError::Unsupported)
    }

    /// Limits one of a node's resources; `None` removes all limits.
    ///
    /// # Errors
    ///
    /// Fails if the limit can't be changed.
    fn pressure(&self, node: usize, pressure: Option<Pressure>) -> FaultResult {
        let _ = (node, pressure);
        Err(FaultError::Unsupported)
    }

    /// Removes a node from the cluster. Its process may keep running.
    ///
    /// # Errors
    ///
    /// Fails if the node can't be removed.
    fn remove(&self, node: usize) -> FaultResult {
        let _ = node;
        Err(FaultError::Unsupported)
    }

    /// Adds a removed node again, with an empty disk if the system requires that.
    ///
    /// # Errors
    ///
    /// Fails if the node can't be added.
    fn add(&self, node: usize) -> FaultResult {
        let _ = node;
        Err(FaultError::Unsupported)
    }

    /// Performs an administrative action.
    ///
    /// # Errors
    ///
    /// Fails if the action is unsupported or refused.
    fn administer(&self, action: AdminAction) -> FaultResult {
        let _ = action;
        Err(FaultError::Unsupported)
    }

    /// Stops a node gracefully and starts it with the given binary.
    ///
    /// # Errors
    ///
    /// Fails if the node can't be restarted.
    fn restart_with(&self, node: usize, binary: Binary) -> FaultResult {
        let _ = (node, binary);
        Err(FaultError::Unsupported)
    }
}
