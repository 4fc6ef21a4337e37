//! Answers the messages that arrive on a link: carries out a request here, or relays it.
//!
//! A server to which a majority has been silent for about six seconds answers no other datacenter, not even stale
//! reads, because it may have missed an `unlink`. Servers whose hosts refuse connections don't count as silent. So the
//! last server keeps answering when the others have been stopped or have crashed.

use base::codec;
use base::model::{Command, Unavailable};
use bytes::Bytes;
use client::{Action, Credential, LinkCall};

use crate::announcement::is_trail;
use crate::held::Held;
use crate::limits::{BACKUP_TIME_MAX, HOPS_MAX, TRANSFER_TIME_MAX, WAIT_TIME_MAX};
use crate::messages::{Call, Failure, LinkMessage, Outcome, to_json};
use crate::state::{Inner, Target};

impl Inner {
    pub(crate) async fn serve(&self, held: &Held, message: Bytes) -> Outcome {
        match codec::decode(&message).map_err(|_malformed| self.too_new())? {
            LinkMessage::Call(call) => self.serve_call(held, call).await,
            LinkMessage::Announce(json) => {
                let _permit = held.announcements.admit(false)?;
                Box::pin(self.receive_announcement(held, &json)).await?;
                Ok(Bytes::new())
            }
            LinkMessage::Confirm(json) => {
                let _permit = held.announcements.admit(false)?;
                Box::pin(self.receive_announcement(held, &json)).await?;
                Box::pin(self.inform_servers()).await;
                Ok(to_json(&self.announcement(&held.way.link)))
            }
        }
    }

    async fn serve_call(&self, held: &Held, mut call: Call) -> Outcome {
        // An `unlink` counts as soon as this server has applied it, which is before the next round.
        self.update_if_changed();
        let own = &self.options.datacenter;
        if !is_trail(&call.trail) || call.trail.contains(own) {
            return Err(Failure::NotSent);
        }
        let traffic = self.traffic(&held.way.link).ok_or(Failure::NotSent)?;
        let _of_link = traffic.inbound.admit(call.blocks)?;
        let _of_connection = held.received.admit(call.blocks)?;
        let _of_server = self.inbound.admit(call.blocks)?;
        call.trail.push(held.way.link.clone());
        call.time = call.time.min(if call.blocks { WAIT_TIME_MAX } else { BACKUP_TIME_MAX });
        let unlinked = call.trail.iter().find(|name| self.table.borrow().unlinked.contains(*name));
        if let Some(name) = unlinked {
            return Err(Unavailable::NotApplied(format!("{own} has unlinked {name}")).into());
        }
        if self.table.borrow().is_out_of_touch {
            let text = format!(
                "the server of {own} that holds the link has no contact with a majority of its servers"
            );
            return Err(Unavailable::NotApplied(text).into());
        }

        let limit = if call.target == *own { call.time } else { call.time + TRANSFER_TIME_MAX };
        let work = async {
            if call.target == *own { self.carry_out(&call).await } else { self.relay(&call).await }
        };
        let revoked = self.until(|table| {
            table.is_out_of_touch || call.trail.iter().any(|name| table.unlinked.contains(name))
        });
        tokio::select! {
            biased;
            () = revoked => Err(Failure::Lost),
            outcome = tokio::time::timeout(limit, work) => outcome.unwrap_or(Err(Failure::Lost)),
        }
    }

    async fn carry_out(&self, call: &Call) -> Outcome {
        let (credential, request): (Credential, LinkCall) =
            codec::decode(&call.body).map_err(|_malformed| self.too_new())?;
        let is_readable = match &request {
            LinkCall::Act(Action::Write(command)) => codec::decode::<Command>(command).is_ok(),
            _ => true,
        };
        // A request must not take the permit and the time of a blocking read.
        if !is_readable || (call.blocks && !request.blocks()) {
            return Err(self.too_new());
        }
        Ok(codec::to_bytes(&self.host.answer(credential, request).await?))
    }

    /// Only the datacenter of the caller repeats a request, so that attempts don't multiply along the way.
    async fn relay(&self, call: &Call) -> Outcome {
        match self.target(&call.target) {
            Some(Target::Up(way))
                if call.trail.len() < HOPS_MAX && !call.trail.contains(&way.link) =>
            {
                Box::pin(self.send(&way, call)).await
            }
            _ => Err(Failure::NotSent),
        }
    }

    fn too_new(&self) -> Failure {
        Failure::Final(Unavailable::NotApplied(format!(
            "the servers of {} run an older version that can't read this request; upgrade them",
            self.options.datacenter
        )))
    }
}
