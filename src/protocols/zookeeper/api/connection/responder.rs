//! Queues replies and events for a client, and answers the requests that need no other server.

use std::sync::Arc;

use zookeeper_proto::{ErrorCode, Event, Frame, Id, OpCode, Reply, Request, Response};
use zookeeper_tree::may_read;

use super::backlog::Header;
use super::handshake::{Attachment, Peer};
use super::reads::Reader;
use super::wire::Wire;
use crate::auth::AuthError;
use crate::ending::Ending;
use crate::words::Answered;
use crate::{Mode, Reconfig, Reconfiguring, config_node};

pub(super) struct Responder<'a, 's> {
    pub(super) session: Attachment<'a>,
    pub(super) peer: Peer<'a>,
    pub(super) wire: &'a mut Wire<'s>,
}

impl Responder<'_, '_> {
    pub(super) fn reply(&mut self, header: Header, zxid: i64, result: Result<Response, ErrorCode>) {
        let Header { xid, opcode, arrived } = header;
        Reply { xid, zxid, result }.encode(&mut self.wire.output);
        self.session.last_zxid_seen = self.session.last_zxid_seen.max(zxid);
        let answered = Answered {
            opcode: opcode.map_or(0, OpCode::code),
            xid,
            zxid,
            latency: arrived.elapsed(),
        };
        self.peer.stats.answered(&self.session.shared.statistics, answered);
    }

    /// Queues the events up to `zxid`. The hub must have advanced that far if a reply follows.
    pub(super) fn send_events(&mut self, zxid: i64) -> Result<(), Ending> {
        while let Some(event) = self.session.mailbox.take_event(zxid)? {
            if may_read(&event.acl, self.peer.identity.ids()) {
                Event::encode(event.kind, &event.path, &mut self.wire.output);
                self.peer.stats.notified(&self.session.shared.statistics);
            }
        }
        Ok(())
    }

    pub(super) fn answer_read(&mut self, header: Header, request: &Request) -> Result<(), Ending> {
        let shared = self.session.shared;
        let tree = shared.tree.read();
        let zxid = tree.zxid();
        shared.hub.advance(&tree);
        self.send_events(zxid)?;
        let (mailbox, ids) = (&*self.session.mailbox, self.peer.identity.ids());
        let result =
            Reader { shared, tree: &tree, mailbox, client: self.peer.address, ids }.answer(request);
        drop(tree);
        if matches!(request, Request::SetWatches(_)) {
            self.send_events(zxid)?;
        }
        self.reply(header, zxid, result);
        Ok(())
    }

    /// These replies show no new zxid, because a client takes that as the point up to which it has all events.
    pub(super) fn answer_locally(
        &mut self,
        header: Header,
        request: &Request,
    ) -> Result<(), Ending> {
        let (shared, zxid) = (self.session.shared, self.session.last_zxid_seen);
        match request {
            Request::Ping => self.reply(
                Header { xid: zookeeper_proto::xid::PING, ..header },
                zxid,
                Ok(Response::Empty),
            ),
            Request::Auth { scheme, auth } => {
                let added = self.peer.identity.add_auth(&shared.options.auth, scheme, auth);
                added.map_err(|error| self.reject(header, &error))?;
                self.reply(header, 0, Ok(Response::Empty));
            }
            Request::Sasl { token } => {
                let step = self.peer.identity.sasl(&shared.options.auth, token);
                let token = step.map_err(|error| self.reject(header, &error))?;
                self.reply(header, 0, Ok(Response::Sasl(Some(token.into()))));
            }
            Request::WhoAmI => {
                let ids = self
                    .peer
                    .identity
                    .who_am_i()
                    .into_iter()
                    .map(|(scheme, user)| Id::new(scheme, user));
                self.reply(header, zxid, Ok(Response::WhoAmI(ids.collect())));
            }
            _ => self.reply(header, -1, Err(ErrorCode::Unimplemented)),
        }
        if let Request::Unknown(code) = request {
            Err(Ending::UnknownOperation(*code))
        } else {
            Ok(())
        }
    }

    /// The change of the servers, if this client may make it.
    pub(super) fn begin_reconfig(&self, request: Reconfig) -> Result<Reconfiguring, ErrorCode> {
        let shared = self.session.shared;
        let Some(change) = Arc::clone(&shared.ensemble).reconfigure(request) else {
            let why = "reconfig is not supported without an ensemble whose zoo.cfg has reconfigEnabled=true";
            shared.log.refused(self.peer.address, why);
            let is_alone = shared.ensemble.mode() == Mode::Standalone;
            return Err(if is_alone {
                ErrorCode::Unimplemented
            } else {
                ErrorCode::ReconfigDisabled
            });
        };
        let is_allowed = shared.tree.read().may_write(config_node::PATH, self.peer.identity.ids());
        if is_allowed { Ok(change) } else { Err(ErrorCode::NoAuth) }
    }

    pub(super) fn finish_reconfig(
        &mut self,
        header: Header,
        result: Result<(), ErrorCode>,
    ) -> Result<(), Ending> {
        let shared = self.session.shared;
        shared.config.update(shared.ensemble.config(), &*shared.tree, &shared.hub);
        self.send_events(i64::MAX)?;
        let mut stat = shared.tree.read().stat(config_node::PATH).unwrap_or_default();
        let text = shared.config.overlay(config_node::PATH, &mut stat);
        self.reply(
            header,
            self.session.last_zxid_seen,
            result.map(|()| Response::Data(text, stat)),
        );
        Ok(())
    }

    /// Whether the client has proven enough to use the tree and to keep its session.
    pub(super) fn admission(&self) -> Result<(), AuthError> {
        let shared = self.session.shared;
        self.peer.identity.admit(&shared.options.auth, shared.ensemble.refuses_anonymous())
    }

    /// Queues the last reply for a client that has failed to authenticate.
    pub(super) fn reject(&mut self, header: Header, error: &AuthError) -> Ending {
        let shared = self.session.shared;
        shared.statistics.auth_failed();
        shared.log.refused(self.peer.address, error);
        if header.opcode == Some(OpCode::Sasl) {
            // The Java client reads a token even after an error.
            Frame::new(&mut self.wire.output)
                .int(header.xid)
                .long(0)
                .int(error.code().code())
                .buffer(None);
        } else {
            self.reply(header, 0, Err(error.code()));
        }
        Ending::NotAuthenticated
    }
}
