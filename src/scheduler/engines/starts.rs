//! Lets `up` attach to a container before its host starts it.
//!
//! An Engine gives an attached client only the output from then on, and it is the host that starts a container. So the
//! command subscribes to the starts of its project ([`Subscription`]). The host announces each one, and waits for the answer
//! ([`StartGate`]). Meanwhile the command attaches through the Engine's own API, with its own rights.
//!
//! A subscription is only in the host's memory, and ends with its stream. A command that doesn't answer delays a start by
//! a limited time, and no further start until it answers again. It reads what it has missed from the log.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::time;
use futures::future::join_all;
use futures::{Stream, stream};
use jiff::Timestamp;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::connect::Engines;
use crate::tunnel::Socket;
use crate::volumes::{Request, Result, VolumeError, receive, send};

/// Maximum number of subscriptions on a host.
const SUBSCRIBERS_MAX: usize = 100;
/// How many of them one project may have, so that it leaves room for the others.
const PROJECT_SUBSCRIBERS_MAX: usize = 20;
/// Maximum number of announcements that wait to be sent to one subscriber.
const UNSENT_MAX: usize = 64;

/// Which starts a subscriber wants.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Interest {
    /// The project.
    pub project: String,
    /// Its services.
    pub services: BTreeSet<String>,
}

/// The host's answer to a subscription.
#[derive(Debug, Serialize, Deserialize)]
struct Greeting {
    /// The host's time, in milliseconds since 1970.
    now: u64,
}

/// A container that is about to start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Start {
    /// Its id.
    pub id: String,
    /// The name of its instance.
    pub name: String,
    /// Its last start, as the Engine writes it. If the Engine shows another time, the host has not waited.
    pub started_at: String,
}

/// A start, and the number with which the subscriber answers.
#[derive(Debug, Serialize, Deserialize)]
pub struct Announcement {
    /// The number.
    pub number: u64,
    /// The start.
    pub start: Start,
}

struct Subscriber {
    interest: Interest,
    unsent: mpsc::Sender<Announcement>,
    answers: Mutex<Answers>,
}

#[derive(Default)]
struct Answers {
    last_number: u64,
    awaited: BTreeMap<u64, oneshot::Sender<()>>,
    /// Whether a start has given up waiting, and no answer has come since.
    is_late: bool,
}

impl Subscriber {
    async fn announce(&self, start: &Start, wait_max: Duration) {
        let (answer, answered) = oneshot::channel();
        let number = {
            let mut answers = self.answers.lock();
            let number = answers.last_number + 1;
            let announcement = Announcement { number, start: start.clone() };
            if answers.is_late || self.unsent.try_send(announcement).is_err() {
                return;
            }
            answers.last_number = number;
            answers.awaited.insert(number, answer);
            number
        };

        tokio::select! {
            _ = timeout(wait_max, answered) => {}
            () = self.unsent.closed() => {}
        }
        let mut answers = self.answers.lock();
        answers.is_late |= answers.awaited.remove(&number).is_some();
    }

    fn note_answer(&self, number: u64) {
        let mut answers = self.answers.lock();
        answers.is_late = false;
        answers.awaited.remove(&number); // this wakes the start
    }
}

/// The host's end of all subscriptions. Cheap to clone.
#[derive(Clone, Default)]
pub struct StartGate(Arc<Mutex<Vec<Weak<Subscriber>>>>);

impl StartGate {
    /// Whether any command has subscribed. If not, the host need not look up what it would announce.
    pub fn has_subscribers(&self) -> bool {
        self.0.lock().iter().any(|subscriber| subscriber.strong_count() > 0)
    }

    /// Announces a start to its subscribers, and returns when they have answered, or after `wait_max`.
    pub async fn announce(&self, project: &str, service: &str, start: &Start, wait_max: Duration) {
        let mut subscribers: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        subscribers.retain(|subscriber| {
            subscriber.interest.project == project && subscriber.interest.services.contains(service)
        });
        join_all(subscribers.iter().map(|subscriber| subscriber.announce(start, wait_max))).await;
    }

    /// Answers a [`Request::Starts`] until its stream ends.
    ///
    /// # Errors
    ///
    /// When the stream ends or breaks.
    pub async fn serve(
        &self,
        interest: Interest,
        mut input: impl AsyncRead + Unpin,
        mut output: impl AsyncWrite + Unpin,
    ) -> Result {
        let (unsent, mut announcements) = mpsc::channel(UNSENT_MAX);
        let subscriber = Arc::new(Subscriber { interest, unsent, answers: Mutex::default() });
        let greeting = self.add(&subscriber).map(|()| Greeting { now: time::wall_millis() });
        send(&mut output, &greeting).await?;
        greeting?;

        let sending = async {
            while let Some(announcement) = announcements.recv().await {
                send(&mut output, &announcement).await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = sending => ended,
            Err(error) = receive_answers(&subscriber, &mut input) => Err(error.into()),
        }
    }

    fn add(&self, subscriber: &Arc<Subscriber>) -> Result {
        let mut all = self.0.lock();
        all.retain(|other| other.strong_count() > 0);
        if all.len() >= SUBSCRIBERS_MAX {
            return Err(VolumeError(format!("{SUBSCRIBERS_MAX} commands follow starts already")));
        }

        let project = &subscriber.interest.project;
        let others = all.iter().filter_map(Weak::upgrade);
        if others.filter(|other| other.interest.project == *project).count()
            >= PROJECT_SUBSCRIBERS_MAX
        {
            return Err(VolumeError(format!(
                "{PROJECT_SUBSCRIBERS_MAX} commands follow the starts of this project already"
            )));
        }
        all.push(Arc::downgrade(subscriber));
        Ok(())
    }
}

async fn receive_answers(
    subscriber: &Subscriber,
    input: &mut (impl AsyncRead + Unpin),
) -> io::Result<Infallible> {
    loop {
        subscriber.note_answer(receive(input).await?);
    }
}

/// The command's end of a subscription.
pub struct Subscription {
    socket: Box<dyn Socket>,
    /// The host's time when it has accepted the subscription.
    pub began: Timestamp,
}

impl Subscription {
    /// Subscribes to starts on a host.
    ///
    /// # Errors
    ///
    /// If the host can't be reached, or if it or the server is of an earlier release.
    pub async fn open(engines: &dyn Engines, host: &str, interest: &Interest) -> Result<Self> {
        let mut socket = engines.volumes(host).await?;
        send(&mut socket, &Request::Starts(interest.clone())).await?;
        Self::accepted(socket).await
    }

    async fn accepted(mut socket: Box<dyn Socket>) -> Result<Self> {
        let Greeting { now } = receive::<Result<Greeting>>(&mut socket).await??;
        let began = Timestamp::from_millisecond(now.cast_signed()).unwrap_or_default();
        Ok(Self { socket, began })
    }

    /// The announcements, which end with the connection, and what answers them.
    pub fn split(self) -> (impl Stream<Item = Announcement>, Answerer) {
        let (input, output) = tokio::io::split(self.socket);
        let announcements = stream::unfold(input, |mut input| async move {
            let announcement = receive(&mut input).await.ok()?;
            Some((announcement, input))
        });
        (announcements, Answerer(Box::new(output)))
    }
}

/// Lets a host go on with its starts.
pub struct Answerer(Box<dyn AsyncWrite + Send + Unpin>);

impl Answerer {
    /// Answers the announcement with this number.
    ///
    /// # Errors
    ///
    /// If the stream breaks.
    pub async fn answer(&mut self, number: u64) -> io::Result<()> {
        send(&mut self.0, &number).await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use base::lifecycle::Tasks;
    use futures::StreamExt as _;
    use tokio::time::sleep;

    use super::*;

    const WAIT_MAX: Duration = Duration::from_secs(10);

    async fn subscribe(gate: &StartGate, tasks: &Tasks) -> Subscription {
        let (near, far) = tokio::io::duplex(1024);
        let (input, output) = tokio::io::split(far);
        let interest = Interest { project: "shop".into(), services: ["web".into()].into() };
        let gate = gate.clone();
        tasks.spawn_until_shutdown(async move { drop(gate.serve(interest, input, output).await) });
        Subscription::accepted(Box::new(near)).await.unwrap()
    }

    /// For how many seconds the gate holds a start.
    async fn delay(gate: &StartGate, project: &str, service: &str) -> u64 {
        let began = time::now();
        gate.announce(project, service, &Start::default(), WAIT_MAX).await;
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_start_waits_only_for_a_subscriber_of_its_service_that_answers() {
        let gate = StartGate::default();
        let tasks = Tasks::new();
        let (announcements, mut answerer) = subscribe(&gate, &tasks).await.split();
        let mut announcements = pin!(announcements);
        assert_eq!(delay(&gate, "shop", "db").await, 0);
        assert_eq!(delay(&gate, "blog", "web").await, 0);

        assert_eq!(delay(&gate, "shop", "web").await, 10, "it doesn't answer");
        assert_eq!(delay(&gate, "shop", "web").await, 0, "it is still silent");

        answerer.answer(announcements.next().await.unwrap().number).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        let answering = async {
            let number = announcements.next().await.unwrap().number;
            sleep(Duration::from_secs(2)).await;
            answerer.answer(number).await.unwrap();
        };
        assert_eq!(tokio::join!(delay(&gate, "shop", "web"), answering).0, 2, "it is back");
    }

    fn subscriber(project: &str) -> Arc<Subscriber> {
        let interest = Interest { project: project.into(), services: BTreeSet::new() };
        Arc::new(Subscriber { interest, unsent: mpsc::channel(1).0, answers: Mutex::default() })
    }

    #[test]
    fn one_project_leaves_subscriptions_for_the_others() {
        let gate = StartGate::default();
        let many: Vec<_> = (0..SUBSCRIBERS_MAX).map(|_| subscriber("shop")).collect();
        let accepted = many.iter().filter(|subscriber| gate.add(subscriber).is_ok());
        assert_eq!(accepted.count(), PROJECT_SUBSCRIBERS_MAX);
        assert!(gate.add(&subscriber("blog")).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_start_goes_on_when_its_subscriber_ends() {
        let gate = StartGate::default();
        let tasks = Tasks::new();
        let subscription = subscribe(&gate, &tasks).await;
        let ending = async {
            sleep(Duration::from_secs(2)).await;
            drop(subscription);
        };
        assert!(gate.has_subscribers());
        assert_eq!(tokio::join!(delay(&gate, "shop", "web"), ending).0, 2);
        assert!(!gate.has_subscribers());
        assert_eq!(delay(&gate, "shop", "web").await, 0);
    }
}
