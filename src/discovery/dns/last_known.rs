//! With `use_cache`, keeps the last answers of other datacenters for the time in which these can't be reached.

use std::time::Duration;

use base::codec;
use base::model::{Query, Read, Unavailable};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::lru::LruCache;

/// The limits of the cache: the number of answers, and their encoded size in bytes.
const ENTRIES_MAX: usize = 4096;
const BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a question waits for a datacenter whose last answer is known.
const FRESH_WAIT: Duration = Duration::from_secs(1);

/// The last answer to each query for each datacenter, and when it arrived.
#[derive(Debug)]
pub(super) struct LastKnown(Mutex<LruCache<(String, Query), (Read, Instant)>>);

impl LastKnown {
    pub(super) fn new() -> Self {
        Self(Mutex::new(LruCache::new(ENTRIES_MAX, BYTES_MAX)))
    }

    /// The result of `reading`. If the datacenter doesn't answer, its last answer that is younger than `age_max`.
    pub(super) async fn read(
        &self,
        key: (String, Query),
        age_max: Duration,
        reading: impl Future<Output = Result<Read, Unavailable>>,
    ) -> Result<Read, Unavailable> {
        let last = self.0.lock().get(&key).filter(|(_, at)| at.elapsed() <= age_max).cloned();
        let read = match last {
            None => reading.await?,
            Some((last, _)) => match timeout(FRESH_WAIT, reading).await {
                // A refusal is an answer too, and so is the end of the link.
                Ok(answer @ (Ok(_) | Err(Unavailable::Denied(_) | Unavailable::NoPath))) => answer?,
                Ok(Err(_)) | Err(_) => return Ok(last),
            },
        };
        let bytes = codec::encode(&(&key, &read)).len();
        self.0.lock().put(key, (read.clone(), Instant::now()), bytes);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::Arc;

    use base::model::{Answer, Index};

    use super::*;

    const AGE_MAX: Duration = Duration::from_mins(1);

    #[tokio::test(start_paused = true)]
    async fn the_last_answer_stands_in_until_it_is_too_old() {
        let cache = LastKnown::new();
        let key = || ("dc2".to_owned(), Query::Autopilot);
        let answer = Arc::new(Answer::Autopilot(None));
        let fresh =
            Read { answer, index: Index(7), known_leader: true, last_contact: Duration::ZERO };
        let index =
            async |result| cache.read(key(), AGE_MAX, ready(result)).await.map(|read| read.index);
        assert_eq!(index(Err(Unavailable::NoLeader)).await, Err(Unavailable::NoLeader));
        assert_eq!(index(Ok(fresh)).await, Ok(Index(7)));
        assert_eq!(index(Err(Unavailable::NoLeader)).await, Ok(Index(7)));
        assert_eq!(cache.read(key(), AGE_MAX, pending()).await.unwrap().index, Index(7));
        assert_eq!(index(Err(Unavailable::NoPath)).await, Err(Unavailable::NoPath));
        tokio::time::advance(AGE_MAX).await;
        assert_eq!(index(Err(Unavailable::NoLeader)).await, Err(Unavailable::NoLeader));
    }
}
