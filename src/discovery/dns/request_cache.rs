//! Caches parsed requests, so that a repeated request needs neither parsing nor a search for its
//! answer.
//!
//! A client that asks the same question again sends the same bytes, except for the id. The cache
//! maps these bytes to the parsed request and to its answer in the answer cache (`cache`).

use std::sync::{Arc, Weak};

use base::limits::DNS_REPEATS_MAX;
use base::model::{Index, Query};
use hickory_proto::op::{Edns, Message, Metadata};
use parking_lot::Mutex;

use super::cache::is_valid;
use super::encoded::EncodedAnswer;
use super::lru::LruCache;

/// Maximum length of a cached request, in bytes: a header, the longest name with its type and
/// class, and the OPT record without options. Source: RFC 1035, section 2.3.4; RFC 6891, section
/// 6.1.2.
const CACHED_REQUEST_BYTES_MAX: usize = 12 + 255 + 4 + 11;
/// Length of the id that a request begins with.
const ID_BYTES: usize = 2;

/// A cache of parsed requests with at most [`DNS_REPEATS_MAX`] entries.
#[derive(Debug)]
pub(super) struct RequestCache(Mutex<LruCache<Box<[u8]>, Arc<CachedRequest>>>);

/// A parsed request about a service.
#[derive(Debug)]
pub(super) struct CachedRequest {
    pub(super) metadata: Metadata,
    pub(super) edns: Option<Edns>,
    /// The query to the catalog that the answer was made from.
    pub(super) query: Query,
    /// The index of that query's result.
    index: Index,
    /// Weak, so that the answer cache alone decides how long the answer stays in memory.
    answer: Weak<EncodedAnswer>,
}

impl Default for RequestCache {
    fn default() -> Self {
        let bytes = DNS_REPEATS_MAX * CACHED_REQUEST_BYTES_MAX;
        Self(Mutex::new(LruCache::new(DNS_REPEATS_MAX, bytes)))
    }
}

impl RequestCache {
    pub(super) fn get(&self, request: &[u8]) -> Option<Arc<CachedRequest>> {
        self.0.lock().get(request.get(ID_BYTES..)?).cloned()
    }

    /// Adds a request, whose answer was made from the result of `query` at `index`. Requests with
    /// EDNS options are not added: an option such as a cookie differs each time.
    pub(super) fn put(
        &self,
        request: &[u8],
        message: Message,
        (query, index): (Query, Index),
        answer: &Arc<EncodedAnswer>,
    ) {
        let has_options =
            message.edns.as_ref().is_some_and(|edns| !edns.options().as_ref().is_empty());
        if has_options || request.len() > CACHED_REQUEST_BYTES_MAX {
            return;
        }
        let Some(key) = request.get(ID_BYTES..) else { return };
        let (Message { metadata, edns, .. }, answer) = (message, Arc::downgrade(answer));
        let cached = Arc::new(CachedRequest { metadata, edns, query, index, answer });
        self.0.lock().put(key.into(), cached, key.len());
    }
}

impl CachedRequest {
    /// The cached answer, if it is still valid. `now` is the current index of the query's result.
    pub(super) fn answer(&self, now: Index) -> Option<Arc<EncodedAnswer>> {
        self.answer.upgrade().filter(|_| is_valid(self.index, now))
    }
}
