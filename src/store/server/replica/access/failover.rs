//! Tries other datacenters for a prepared query that has found no instance here.
//!
//! Each of them is asked for the health of the service, with the query's token or else the caller's, and this
//! server applies the query to the answer. So they need no copy of the query, and never fail over themselves.
//! Nothing is remembered between two runs.
//!
//! They are asked in turn, as in Consul. But one that is slow doesn't hold up the next: both are awaited then,
//! and the first answer with instances counts.

use std::sync::Arc;
use std::time::Duration;

use base::model::{
    Answer, Execution, Failover, Instance, PreparedQuery, Query, Read, ReadOptions, Unavailable,
};
use client::{
    Action, Client, Credential, Datacenter, Execute, Executed, Response, Secret, seen_from_outside,
};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::timeout;

use super::acting::Sender;
use crate::replica::handle::Replica;

/// How much longer than two round trips a datacenter may take before the next one is asked too.
const HEAD_START: Duration = Duration::from_millis(750);
/// How long the answer of one datacenter is awaited.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

/// What another datacenter has answered.
struct Found {
    read: Read,
    /// The instances that match the query.
    instances: Vec<Instance>,
}

impl Replica {
    /// Runs a prepared query for `sender`, and its failover if there is a need.
    pub(super) async fn execute_as(
        &self,
        sender: &Sender,
        execute: Execute,
    ) -> Result<Response, Unavailable> {
        let Execute { name, connect, consistency, is_from_outside } = execute;
        let options = ReadOptions { consistency, ..ReadOptions::default() };
        let action = Action::Read(Query::Execute { name, connect }, options);
        let mut result = match self.read_as(sender, &action).await? {
            Response::Read(read) => Executed::without_failover(read),
            Response::Filtered(read) => {
                Executed { is_filtered: true, ..Executed::without_failover(read) }
            }
            other => return Err(other.unexpected()),
        };
        let Answer::Executed(Ok(local)) = Arc::make_mut(&mut result.read.answer) else {
            return Ok(Response::Executed(Box::new(result)));
        };
        Arc::make_mut(&mut local.query).token.clear();
        if is_from_outside {
            local.instances = local.instances.iter().filter_map(seen_from_outside).collect();
        }
        let query = Arc::clone(&local.query);
        if result.needs_failover() {
            let credential = self.token_of(&query)?.unwrap_or_else(|| sender.credential.clone());
            let client = Client::local(self.clone()).on_behalf_of(credential);
            let known = match self.links() {
                Err(Unavailable::NoPath) => Vec::new(),
                links => links?.datacenters(),
            };
            let candidates = candidates(&query.service.failover, &known);
            let search = Search { client: &client, query: &query, connect, options };
            let mut tried = candidates.len();
            if let Some((position, Found { read, instances })) = search.run(&candidates).await {
                if !instances.is_empty() {
                    tried = position + 1;
                }
                let answer = Answer::Executed(Ok(Box::new(Execution { query, instances })));
                result.read = Read { answer: Arc::new(answer), ..read };
                result.datacenter = Some(candidates[position].name.clone());
            }
            result.failovers = u32::try_from(tried).unwrap_or(u32::MAX);
            result.is_filtered |= client.was_filtered();
        }
        Ok(Response::Executed(Box::new(result)))
    }

    /// The token that is stored with this version of a query, which answers don't contain.
    fn token_of(&self, query: &PreparedQuery) -> Result<Option<Credential>, Unavailable> {
        let answer = self.inner.view.query(&Query::Prepared(query.id)).answer;
        let stored = match &*answer {
            Answer::Prepared(found) => found.iter().find(|stored| stored.modify == query.modify),
            _ => None,
        };
        let changed = || Unavailable::NotApplied("the query has just changed".to_owned());
        let token = &stored.ok_or_else(changed)?.token;
        Ok((!token.is_empty()).then(|| Credential::Token(Secret(token.clone()))))
    }
}

/// The datacenters to try, in order: the nearest of `known`, and then those that are named and known.
fn candidates<'a>(failover: &Failover, known: &'a [Datacenter]) -> Vec<&'a Datacenter> {
    let nearest = usize::try_from(failover.nearest).unwrap_or(usize::MAX);
    let mut chosen: Vec<_> = known.iter().take(nearest).collect();
    for name in failover.datacenters.iter().flatten() {
        if chosen.iter().all(|datacenter| datacenter.name != *name) {
            chosen.extend(known.iter().find(|datacenter| datacenter.name == *name));
        }
    }
    chosen
}

/// The search for the instances of one query in other datacenters.
struct Search<'a> {
    client: &'a Client,
    query: &'a PreparedQuery,
    connect: bool,
    options: ReadOptions,
}

impl Search<'_> {
    /// The first answer with instances, or else the last answer, with the position of its datacenter.
    async fn run(&self, candidates: &[&Datacenter]) -> Option<(usize, Found)> {
        let (mut asked, mut last) = (FuturesUnordered::new(), None);
        let mut next = 0;
        while next < candidates.len() || !asked.is_empty() {
            let mut patience = ANSWER_TIME_MAX;
            if let Some(datacenter) = candidates.get(next) {
                let round_trip = datacenter.round_trip.unwrap_or_default().min(ANSWER_TIME_MAX);
                patience = HEAD_START + 2 * round_trip;
                asked.push(self.ask(next, datacenter));
                next += 1;
            }
            if let Ok(Some(Some((position, found)))) = timeout(patience, asked.next()).await {
                if !found.instances.is_empty() {
                    return Some((position, found));
                }
                last = Some((position, found));
            }
        }
        last
    }

    /// Returns `None` if the datacenter is down, silent or refuses.
    async fn ask(&self, position: usize, datacenter: &Datacenter) -> Option<(usize, Found)> {
        if !datacenter.is_up {
            return None;
        }
        let (name, wanted) = (&datacenter.name, &self.query.service);
        let client = self.client.in_datacenter(name);
        let reading = client.read(Query::HealthService(wanted.service.clone()), self.options);
        let read = match timeout(ANSWER_TIME_MAX, reading).await.ok()? {
            Ok(read) => read,
            Err(error) => {
                tracing::debug!(datacenter = %name, ?error, "a prepared query skips a datacenter");
                return None;
            }
        };
        let Answer::Instances(all) = &*read.answer else { return None };
        // A query for mesh instances finds none, as in this datacenter.
        let is_for_mesh = self.connect || wanted.connect;
        let matching = all.iter().filter(|instance| !is_for_mesh && wanted.matches(instance));
        let instances = matching.filter_map(seen_from_outside).collect();
        Some((position, Found { read, instances }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_come_first_and_each_known_datacenter_is_tried_once() {
        let known = ["a", "b", "c"]
            .map(|name| Datacenter { name: name.to_owned(), ..Datacenter::default() });
        for (nearest, named, expected) in
            [(0, "", ""), (2, "", "ab"), (9, "b", "abc"), (1, "c x a B c b", "acb")]
        {
            let datacenters = Some(named.split_whitespace().map(str::to_owned).collect());
            let chosen = candidates(&Failover { nearest, datacenters }, &known);
            let names: String = chosen.iter().map(|datacenter| datacenter.name.as_str()).collect();
            assert_eq!(names, expected, "{nearest} {named}");
        }
    }
}
