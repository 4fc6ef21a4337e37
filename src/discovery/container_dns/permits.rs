//! Limits the questions that wait for the resolvers of containers. Each needs a socket.
//!
//! A busy container may have many. But half of the pool is kept for the first few of each resolver, so
//! that containers whose resolvers are silent leave space for the others.

use std::sync::Arc;

use base::limits::{CONTAINER_QUESTIONS_MAX, RELAYED_QUESTIONS_MAX};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The questions to one resolver that don't count as a burst.
const FEW: usize = 64;
/// The questions to one resolver. A container has as much space again for those that this program answers.
const OF_RESOLVER_MAX: usize = CONTAINER_QUESTIONS_MAX / 2;

/// What all containers share. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Pool {
    all: Arc<Semaphore>,
    bursts: Arc<Semaphore>,
}

impl Pool {
    pub(super) fn new() -> Self {
        let [all, bursts] = [RELAYED_QUESTIONS_MAX, RELAYED_QUESTIONS_MAX / 2].map(Semaphore::new);
        Self { all: Arc::new(all), bursts: Arc::new(bursts) }
    }

    /// The permits of one resolver of one container.
    pub(super) fn share(&self) -> Permits {
        Permits { pool: self.clone(), own: Semaphore::new(OF_RESOLVER_MAX) }
    }
}

#[derive(Debug)]
pub(super) struct Permits {
    pool: Pool,
    own: Semaphore,
}

impl Permits {
    /// Permission to ask the resolver. `None` if too many others wait for it, or for any resolver.
    pub(super) fn take(&self) -> Option<Vec<SemaphorePermit<'_>>> {
        let is_burst = OF_RESOLVER_MAX - self.own.available_permits() >= FEW;
        let bursts = is_burst.then_some(&*self.pool.bursts);
        let needed = [&self.own, &*self.pool.all].into_iter().chain(bursts);
        needed.map(|semaphore| semaphore.try_acquire().ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_resolvers_leave_space_for_others() {
        let pool = Pool::new();
        let resolvers: Vec<_> = (0..64).map(|_| pool.share()).collect();
        let waiting: Vec<Vec<_>> =
            resolvers.iter().map(|it| std::iter::from_fn(|| it.take()).collect()).collect();
        assert_eq!((waiting[0].len(), waiting[63].len()), (1024, 64));
        assert!(pool.share().take().is_none());
        drop(waiting);
        assert!(pool.share().take().is_some());
    }
}
