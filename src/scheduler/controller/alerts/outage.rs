//! Reports the loss of the quorum, and its return, without the store.
//!
//! Of the servers that gossip has alive, the one that has run longest sends. A server that comes back
//! during the outage is younger than those that have seen it begin, and so stays silent. The webhooks are
//! in a file, because a replica answers no read after a restart until it has had a leader.
//!
//! If the sender dies too, it reports the end of the outage when it is back. Servers that can't reach each other each send the alert.

use std::fs::{self};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::atomic_file::AtomicFile;
use base::lifecycle::Shutdown;
use base::model::{Member, MemberStatus};
use base::time;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::courier::{Attempt, Couriers, FAREWELL_MAX};
use super::records::{Alert, Form, Kind, Message, Outbox, Subject, Webhook, Webhooks, new_alert};
use super::run::{Alerter, Known, TICK};
use super::send::send;

/// The file in a server's data folder that has the webhooks with their secret URLs.
pub const ALERTS_FILE: &str = "alerts.json";
/// How long there is no leader before the alert. An election takes less.
const HOLD: Duration = Duration::from_secs(9);
/// An older server that is still alive after this time has sent the alert, and gossip is not merely late.
const TRUST: Duration = Duration::from_secs(40);
/// How long there is a leader again until the alert is over.
const END_HOLD: Duration = Duration::from_secs(2);
/// How often Alertmanager gets the open alert.
const REPETITION: Duration = Duration::from_mins(1);

/// The content of the file.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Outage {
    /// The webhooks. Their outboxes have only the messages of this server.
    pub webhooks: Webhooks,
    /// The alert that this server has raised.
    pub alert: Option<Alert>,
    /// Whether another server has raised it.
    pub is_reported: bool,
}

/// What a server sees of the quorum.
#[derive(Clone, Copy)]
pub(super) struct Sight<'a> {
    pub own_name: &'a str,
    pub has_leader: bool,
    /// For how long that has been so.
    pub lasted: Duration,
    pub voters: &'a [String],
    pub members: &'a [Arc<Member>],
}

impl Outage {
    /// Takes the webhooks of the store.
    pub(super) fn adopt(&mut self, stored: &Webhooks) {
        let mut earlier = std::mem::take(&mut self.webhooks);
        for (name, Webhook { url, form, datacenter, .. }) in stored {
            let same = earlier.remove(name).filter(|known| known.url == *url);
            let outbox = same.map_or_else(Outbox::default, |known| known.outbox);
            let (url, form, datacenter) = (url.clone(), *form, datacenter.clone());
            self.webhooks.insert(name.clone(), Webhook { url, form, datacenter, outbox });
        }
    }

    /// Raises or ends the alert if that is due. `now` is in seconds since 1970.
    pub(super) fn judge(&mut self, sight: Sight<'_>, now: u64) {
        let Sight { own_name, has_leader, lasted, voters, members } = sight;
        let alive = members
            .iter()
            .filter(|member| member.is_server() && member.status == MemberStatus::Alive);
        let change = if has_leader && lasted >= END_HOLD {
            self.is_reported = false;
            self.alert.take().map(|alert| alert.ended(now))
        } else if has_leader || lasted < HOLD || self.alert.is_some() || self.is_reported {
            None
        } else if alive
            .clone()
            .min_by_key(|member| (member.generation, &member.name))
            .is_some_and(|member| member.name == own_name)
        {
            let is_missing = |name: &&String| !alive.clone().any(|member| member.name == **name);
            let missing: Vec<_> = voters.iter().filter(is_missing).map(String::as_str).collect();
            let mut text =
                format!("the quorum is lost, as {own_name} sees it: nothing can be written");
            if !missing.is_empty() {
                text = format!("{text}; missing: {}", missing.join(", "));
            }
            Some(self.alert.insert(new_alert(Subject::of(Kind::QuorumLost), text, now)).clone())
        } else {
            self.is_reported = lasted >= TRUST;
            None
        };
        for webhook in self.webhooks.values_mut() {
            webhook.outbox.push(change.as_slice(), now);
        }
    }

    fn settle(&mut self, ended: Option<(String, Attempt)>) {
        if let Some((name, attempt)) = ended
            && let Some(webhook) = self.webhooks.get_mut(&name)
        {
            webhook.outbox.settle(&attempt.id, attempt.failure(), time::wall_seconds());
        }
    }

    fn dispatch(&self, couriers: &mut Couriers) {
        couriers.retain(&self.webhooks);
        for (name, webhook) in &self.webhooks {
            let repeats =
                webhook.form == Form::Alertmanager && !couriers.has_served(name, REPETITION);
            let open = self.alert.clone().filter(|_| repeats);
            let repetition = || open.map(|alert| Message::new(vec![alert], time::wall_seconds()));
            if let Some(message) = webhook.outbox.first.clone().or_else(repetition) {
                let webhook = webhook.clone();
                couriers.offer(name, async move {
                    Some(Attempt { result: send(&webhook, &message).await, id: message.id })
                });
            }
        }
    }
}

pub(super) async fn run(alerter: &Alerter, mut known: Known, mut shutdown: Shutdown) {
    let mut file = File::open(alerter.folder.join(ALERTS_FILE)).await;
    let (mut outage, mut couriers) = (file.content.clone(), Couriers::default());
    let mut seen: Option<(bool, Instant)> = None;
    loop {
        if let Some(stored) = known.borrow_and_update().as_ref() {
            outage.adopt(stored);
        }
        if outage.webhooks.is_empty() {
            (outage, seen) = (Outage::default(), None);
        } else if let Ok(status) = alerter.admin.client.status().await {
            let has_leader = status.leader.is_some();
            let unchanged = seen.filter(|(had_leader, _)| *had_leader == has_leader);
            let lasted = seen.insert(unchanged.unwrap_or((has_leader, time::now()))).1.elapsed();
            let voters =
                status.servers.into_iter().filter(|server| server.voter).map(|server| server.name);
            let voters: &[_] = &voters.collect::<Vec<_>>();
            let members = &if has_leader { Vec::new() } else { (alerter.members)() };
            let sight =
                Sight { own_name: &alerter.admin.name, has_leader, lasted, voters, members };
            outage.judge(sight, time::wall_seconds());
        }
        file.save(&outage).await;
        outage.dispatch(&mut couriers);
        tokio::select! {
            () = sleep(TICK), if !outage.webhooks.is_empty() => {}
            _ = known.changed() => {}
            ended = couriers.finished() => outage.settle(ended),
            () = shutdown.wait() => break,
        }
    }
    let finish = async {
        while !couriers.is_idle() {
            outage.settle(couriers.finished().await);
        }
    };
    drop(timeout(FAREWELL_MAX, finish).await);
    file.save(&outage).await;
}

/// The file. If it fails, the server goes on with what it has in memory.
struct File {
    path: PathBuf,
    content: Outage,
}

impl File {
    async fn open(path: PathBuf) -> Self {
        let own = path.clone();
        let read = blocking(move || match fs::read(own) {
            Ok(bytes) => serde_json::from_slice(&bytes).or(Err(ErrorKind::InvalidData.into())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Outage::default()),
            Err(error) => Err(error),
        });
        let content = read.await.unwrap_or_else(|error| {
            tracing::warn!(?path, %error, "cannot read the webhooks; waiting for the store");
            Outage::default()
        });
        Self { path, content }
    }

    async fn save(&mut self, outage: &Outage) {
        if self.content != *outage {
            self.content = outage.clone();
            let (path, outage) = (self.path.clone(), outage.clone());
            if let Err(error) = blocking(move || write(&path, &outage)).await {
                tracing::warn!(path = ?self.path, %error, "cannot store the webhooks");
            }
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

fn write(path: &Path, outage: &Outage) -> io::Result<()> {
    if outage.webhooks.is_empty() {
        return fs::remove_file(path);
    }
    AtomicFile::new(path).private().write(serde_json::to_vec(outage)?)
}
