//! The latest post of each host, in the memory of the leader.
//!
//! Hosts measure their use every few seconds. In the log, that would cost each server a write to its disk
//! for each host, for figures that are worthless moments later. The board is not replicated: a new leader
//! begins with an empty one, which is full again after the next round of posts.

use std::collections::BTreeMap;

use base::model::Unavailable;
use base::{limits, time};
use bytes::Bytes;
use client::{Post, Posts};
use parking_lot::Mutex;
use tokio::time::Instant;

/// What a post takes besides its name and its content, in bytes.
const OVERHEAD: usize = 64;

/// The posts. A server that no longer leads keeps them, and they have expired if it leads much later.
#[derive(Default)]
pub(super) struct Board(Mutex<Table>);

#[derive(Default)]
struct Table {
    posts: BTreeMap<String, Entry>,
    bytes: usize,
    /// Posts are numbered from a random number on, so that the cursor of another board is out of range.
    first: u64,
    last: u64,
}

struct Entry {
    number: u64,
    received: Instant,
    content: Bytes,
}

fn size(host: &str, content: &[u8]) -> usize {
    OVERHEAD + host.len() + content.len()
}

impl Table {
    fn expire(&mut self) {
        self.posts.retain(|_, entry| entry.received.elapsed() < limits::POST_LIFETIME);
        self.bytes = self.posts.iter().map(|(host, entry)| size(host, &entry.content)).sum();
    }
}

impl Board {
    /// Replaces the post of a host.
    pub(super) fn post(&self, host: String, content: Bytes) -> Result<(), Unavailable> {
        let (mut table, needed) = (self.0.lock(), size(&host, &content));
        if content.len() > limits::POST_BYTES_MAX {
            let (is, most) = (content.len(), limits::POST_BYTES_MAX);
            return Err(Unavailable::NotApplied(format!("post of {is} bytes, at most {most}")));
        }
        table.bytes -= table.posts.remove(&host).map_or(0, |old| size(&host, &old.content));
        if table.bytes + needed > limits::BOARD_BYTES_MAX {
            table.expire();
            if table.bytes + needed > limits::BOARD_BYTES_MAX {
                return Err(Unavailable::TooMany("posts of hosts".to_owned()));
            }
        }
        if table.first == 0 {
            table.first = (time::random() >> 1) + 1;
            table.last = table.first;
        }
        (table.bytes, table.last) = (table.bytes + needed, table.last + 1);
        let entry = Entry { number: table.last, received: time::now(), content };
        table.posts.insert(host, entry);
        Ok(())
    }

    /// The posts after a cursor.
    pub(super) fn after(&self, cursor: u64) -> Posts {
        let mut table = self.0.lock();
        table.expire();
        let seen = if (table.first..=table.last).contains(&cursor) { cursor } else { 0 };
        let posts = table.posts.iter().filter(|(_, it)| it.number > seen).map(|(host, it)| Post {
            host: host.clone(),
            age: it.received.elapsed(),
            content: it.content.clone(),
        });
        Posts { posts: posts.collect(), cursor: table.last }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(board: &Board, cursor: u64) -> Vec<String> {
        board.after(cursor).posts.into_iter().map(|post| post.host).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_gets_what_is_new_and_has_not_expired() {
        let (board, other) = (Board::default(), Board::default());
        for host in ["h1", "h2"] {
            board.post(host.to_owned(), Bytes::new()).unwrap();
        }
        other.post("h3".to_owned(), Bytes::new()).unwrap();
        let cursor = board.after(0).cursor;
        assert!(hosts(&board, cursor).is_empty());
        assert_eq!(hosts(&other, cursor), ["h3"]);
        assert_eq!(hosts(&board, other.after(0).cursor), ["h1", "h2"]);
        tokio::time::advance(limits::POST_LIFETIME / 2).await;
        board.post("h2".to_owned(), Bytes::new()).unwrap();
        assert_eq!(hosts(&board, cursor), ["h2"]);
        tokio::time::advance(limits::POST_LIFETIME / 2).await;
        assert_eq!(hosts(&board, 0), ["h2"]);
        assert_eq!(board.after(0).posts[0].age, limits::POST_LIFETIME / 2);
    }

    #[tokio::test(start_paused = true)]
    async fn the_board_is_bounded_and_fits_into_one_message() {
        let (board, long) = (Board::default(), Bytes::from(vec![0; limits::POST_BYTES_MAX + 1]));
        assert!(board.post("h".to_owned(), long.clone()).is_err());
        let post = |number: usize| board.post(format!("h{number}"), long.slice(1..)).is_ok();
        let taken = (0..100).take_while(|number| post(*number)).count();
        assert_eq!(taken, limits::BOARD_BYTES_MAX / limits::POST_BYTES_MAX - 1);
        assert!(post(0), "a host can still replace its post");
        base::codec::decode::<Posts>(&base::codec::encode(&board.after(0))).unwrap();
        tokio::time::advance(limits::POST_LIFETIME).await;
        assert!(post(100));
    }
}
