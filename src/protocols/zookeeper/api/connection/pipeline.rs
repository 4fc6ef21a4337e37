//! Decides when each request of a connection is carried out.

use std::mem::take;
use std::task::{Context, Poll};

use base::time;
use zookeeper_proto::{ErrorCode, Id, OpCode, Request};
use zookeeper_tree::limits::LIMIT_REACHED;
use zookeeper_tree::{Batch, Outcome, Write, Written};

use super::backlog::{Backlog, Entry, Header, Work};
use super::budget::Share;
use super::handshake::{Attachment, Peer};
use super::reads::sets_watch;
use super::responder::Responder;
use super::wire::Wire;
use super::writes::SentWrite;
use crate::cluster::Ticket;
use crate::ending::Ending;
use crate::limits::{COMMAND_BYTES, CONGESTED_BYTES_MAX};
use crate::{Reconfig, Reconfiguring};

const NO_ROOM: &str = "the write would exceed the size of the tree, its number of nodes, or the number of ephemeral \
    nodes of a session";

pub(super) struct Pipeline<'a, 's> {
    client: Responder<'a, 's>,
    backlog: Backlog,
    share: Share<'a>,
    /// The batch that is under way.
    sent: Vec<SentWrite>,
    /// Its weight in bytes.
    sent_bytes: usize,
    /// Its results, while they wait for their events.
    written: Option<Vec<Written>>,
    /// The zxid of the last write, until this server's tree is known to have it.
    unapplied: Option<i64>,
    last_ticket: Ticket,
    /// The change of the servers that is under way. The box keeps all other connections small.
    reconfig: Option<Box<(Header, Reconfiguring)>>,
    /// Whether the connection has ever set a watch.
    has_watched: bool,
    /// Why no more requests come. The connection ends when the earlier ones are answered.
    end_of_input: Option<Ending>,
}

impl<'a, 's> Pipeline<'a, 's> {
    pub(super) fn new(session: Attachment<'a>, peer: Peer<'a>, wire: &'a mut Wire<'s>) -> Self {
        Self {
            share: session.shared.budget.share(&session.mailbox),
            client: Responder { session, peer, wire },
            backlog: Backlog::default(),
            sent: Vec::new(),
            sent_bytes: 0,
            written: None,
            unapplied: None,
            last_ticket: Ticket::default(),
            reconfig: None,
            has_watched: false,
            end_of_input: None,
        }
    }

    /// Does all that is possible now. The stream or the mailbox wakes the task when there is more.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Ending> {
        self.client.session.mailbox.waker.register(context.waker());
        self.turn(context).err().map_or(Poll::Pending, Poll::Ready)
    }

    fn turn(&mut self, context: &mut Context<'_>) -> Result<(), Ending> {
        self.client.session.mailbox.check()?;
        let has_received = self.receive(context);
        let was_full = self.is_full();
        while !self.client.wire.is_congested() && self.step(context)? {}
        // During a batch, events wait for their places between its replies.
        if self.sent.is_empty() && !self.client.wire.is_congested() {
            self.client.send_events(i64::MAX)?;
        }
        let (unsent, was_congested) =
            (self.client.wire.output.len(), self.client.wire.is_congested());
        let flushed = self.flush(context)?;
        // The pings of a client that is held back can't be seen, so it counts as alive while it reads.
        let is_reading = (was_full || was_congested) && self.client.wire.output.len() < unsent;
        if (has_received || is_reading) && self.client.admission().is_ok() {
            self.client.session.activity.record();
        }
        if (was_full && !self.is_full()) || (was_congested && !self.client.wire.is_congested()) {
            context.waker().wake_by_ref();
        }
        self.share.set(self.buffered_bytes());
        let is_idle = flushed.is_ready()
            && self.sent.is_empty()
            && self.reconfig.is_none()
            && self.backlog.first().is_none();
        self.end_of_input.take_if(|_| is_idle).map_or(Ok(()), Err)
    }

    /// A client may leave without reading the reply to `closeSession`. Its session must end all the same.
    fn flush(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ending>> {
        match self.client.wire.poll_flush(context) {
            Poll::Ready(Err(_)) if matches!(self.end_of_input, Some(Ending::SessionEnded)) => {
                self.client.wire.discard_output();
                Poll::Ready(Ok(()))
            }
            flushed => flushed,
        }
    }

    fn buffered_bytes(&self) -> usize {
        let Responder { session, wire, .. } = &self.client;
        // Connections share their events, so these count only for a client that doesn't keep up.
        let events = if wire.is_congested() { session.mailbox.event_bytes() } else { 0 };
        wire.input.len() + self.backlog.memory() + self.sent_bytes + wire.output.len() + events
    }

    fn is_full(&self) -> bool {
        if self.client.wire.is_congested() {
            // The output counts too, because each ping adds its reply at once.
            let limit =
                CONGESTED_BYTES_MAX.max(3 * self.client.session.shared.options.frame_bytes_max);
            self.backlog.memory() + self.client.wire.output.len() >= limit
        } else {
            self.backlog.is_full()
        }
    }

    /// Reads requests while there is room for them, and returns whether any bytes have arrived.
    fn receive(&mut self, context: &mut Context<'_>) -> bool {
        let mut has_received = false;
        while self.end_of_input.is_none() {
            self.end_of_input = self.parse().err();
            if self.end_of_input.is_some() || self.is_full() {
                break;
            }
            let Poll::Ready(filled) = self.client.wire.poll_fill(context) else { break };
            has_received |= filled.is_ok();
            self.end_of_input = filled.err();
        }
        has_received
    }

    /// Moves all complete requests from the input to the backlog. They have arrived, so they can share a barrier.
    fn parse(&mut self) -> Result<(), Ending> {
        if self.client.wire.input.is_empty() {
            return Ok(());
        }
        let (shared, arrived, mut ticket) = (self.client.session.shared, time::now(), None);
        let is_local = shared.ensemble.reads_locally();
        loop {
            let request =
                || shared.barriers.request(&self.client.session.mailbox, self.last_ticket);
            let barrier =
                || if is_local { Ticket::default() } else { *ticket.get_or_insert_with(request) };
            let limit = shared.options.frame_bytes_max;
            let Some(mut entry) =
                Entry::parse(&mut self.client.wire.input, limit, arrived, barrier)?
            else {
                return Ok(());
            };
            if let Work::Read(Request::Sync { .. }, needed) = &mut entry.work {
                *needed = *ticket.get_or_insert_with(request);
            }
            self.last_ticket = ticket.unwrap_or(self.last_ticket);
            self.client.peer.stats.received(&shared.statistics);
            match entry.header.opcode {
                Some(OpCode::Ping) if self.may_answer_ping() => {
                    self.client.answer_locally(entry.header, &Request::Ping)?;
                }
                Some(OpCode::CloseSession) => {
                    self.backlog.push(entry);
                    return Err(Ending::SessionEnded);
                }
                _ => self.backlog.push(entry),
            }
        }
    }

    /// A client that is not admitted must not renew its session, so its pings don't wait for that.
    fn may_answer_ping(&self) -> bool {
        let Attachment { shared, mailbox, .. } = &self.client.session;
        self.client.admission().is_err() || shared.renewals.may_answer_ping(mailbox.session.id)
    }

    /// Advances the oldest request, or returns false if it must wait.
    fn step(&mut self, context: &mut Context<'_>) -> Result<bool, Ending> {
        if let Some((header, change)) = self.reconfig.as_deref_mut() {
            let Poll::Ready(result) = change.as_mut().poll(context) else { return Ok(false) };
            self.client.finish_reconfig(*header, result)?;
            self.reconfig = None;
        }
        if !self.sent.is_empty() {
            return self.finish_writes();
        }
        if let Some(&Work::Read(_, ticket)) = self.backlog.first()
            && !(self.client.session.shared.barriers.has_passed(ticket) && self.has_own_writes())
        {
            return Ok(false);
        }
        if matches!(self.backlog.first(), Some(Work::Local(Request::Ping)))
            && !self.may_answer_ping()
        {
            return Ok(false);
        }
        // The client may just have set the ACL that allows this.
        if matches!(self.backlog.first(), Some(Work::Local(Request::Reconfig { .. })))
            && !self.has_own_writes()
        {
            return Ok(false);
        }
        let Some(Entry { header, work, .. }) = self.backlog.pop() else { return Ok(false) };
        if !matches!(
            header.opcode,
            Some(OpCode::Ping | OpCode::Auth | OpCode::Sasl | OpCode::CloseSession)
        ) {
            self.client.admission().map_err(|error| self.client.reject(header, &error))?;
        }
        match work {
            Work::Write(write) => self.send_writes(header, write),
            Work::Read(request, _) => {
                self.has_watched |= sets_watch(&request);
                self.client.answer_read(header, &request)?;
            }
            Work::Local(Request::Reconfig { joining, leaving, members, config_id }) => {
                let version = (config_id != -1).then_some(config_id.cast_unsigned());
                match self.client.begin_reconfig(Reconfig { joining, leaving, members, version }) {
                    Ok(change) => self.reconfig = Some(Box::new((header, change))),
                    Err(code) => self.client.finish_reconfig(header, Err(code))?,
                }
            }
            Work::Local(request) => self.client.answer_locally(header, &request)?,
        }
        Ok(true)
    }

    /// Whether this server has applied the connection's writes and distributed their events. A follower may get the
    /// leader's reply first; then a barrier fetches the commit and wakes the task.
    fn has_own_writes(&mut self) -> bool {
        let Some(zxid) = self.unapplied else { return true };
        let Attachment { shared, mailbox, .. } = &self.client.session;
        let tree = shared.tree.read();
        if tree.zxid() >= zxid {
            shared.hub.advance(&tree);
            self.unapplied = None;
        } else {
            self.last_ticket = shared.barriers.request(mailbox, self.last_ticket);
        }
        self.unapplied.is_none()
    }

    /// Sends a write together with those that follow it directly.
    fn send_writes(&mut self, header: Header, first: Write) {
        let Attachment { shared, mailbox, .. } = &self.client.session;
        let ids = self.client.peer.identity.ids().to_vec();
        let id_bytes = ids.iter().map(|id| size_of::<Id>() + id.scheme.len() + id.id.len());
        let mut weight = size_of::<Batch>() + id_bytes.sum::<usize>();
        let (mut writes, mut next) = (Vec::with_capacity(1), Some((header, first)));
        while let Some((header, write)) = next {
            if matches!(write, Write::Close) {
                mailbox.expect_end();
            }
            weight += write.weight();
            self.sent.push(SentWrite::new(header, &write));
            writes.push(write);
            next = self.backlog.pop_write(COMMAND_BYTES.saturating_sub(weight));
        }
        self.sent_bytes = weight;
        shared.writes.submit(mailbox, Batch { session: mailbox.session, ids, writes }, weight);
    }

    /// Answers the batch that is under way, or returns false if it must wait.
    fn finish_writes(&mut self) -> Result<bool, Ending> {
        let Some(written) =
            self.written.take().or_else(|| self.client.session.mailbox.take_written())
        else {
            return Ok(false);
        };
        if written.len() != self.sent.len() {
            return Err(Ending::InvalidReply);
        }
        self.unapplied = written.last().map(|last| last.zxid);
        if self.has_watched && !self.has_own_writes() {
            self.written = Some(written);
            return Ok(false);
        }
        self.sent_bytes = 0;
        for (sent, Written { zxid, result }) in take(&mut self.sent).into_iter().zip(written) {
            if result == Err(ErrorCode::SessionMoved) {
                return Err(Ending::SessionMoved);
            }
            if let Err(LIMIT_REACHED) | Ok(Outcome::MultiFailed { error: LIMIT_REACHED, .. }) =
                result
            {
                self.client.session.shared.log.refused(self.client.peer.address, NO_ROOM);
            }
            self.client.send_events(zxid)?;
            self.client.reply(sent.header, zxid, result.map(|outcome| sent.response(outcome)));
        }
        Ok(true)
    }
}
