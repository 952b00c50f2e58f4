//! The job for which a write is made. Its owner must know while that write waits for space, and ends the write with the attempt.
//!
//! Usually the write itself names the job. If it goes through another handle, the job's own handle reports the wait.

use std::sync::{Arc, Weak};

use super::subscription::Member;
use crate::error::{ErrorKind, Result};
use crate::io::fork::PerProcess;
use crate::io::sync::Mutex;
use crate::service::Patience;
use crate::store::Token;
use crate::store::node::Node;
use crate::store::protocol::{Call, Reply, Request, Sender, Write};

/// The store handles of this process. A leaf lock.
static HANDLES: PerProcess<Mutex<Vec<Weak<Node>>>> = PerProcess::new();

pub(super) fn register(node: &Arc<Node>) {
    let mut handles = HANDLES.lock();
    handles.retain(|handle| handle.strong_count() > 0);
    handles.push(Arc::downgrade(node));
}

pub(super) struct MarkedJob {
    member: Arc<Member>,
    token: Token,
    /// The handle that has received the job, unless that makes the write.
    other_handle: Option<Arc<Node>>,
}

impl MarkedJob {
    /// `None` if the job's subscription is closed.
    pub(super) fn find(writer: &Node, token: Token) -> Option<Self> {
        if let Ok(member) = writer.member(token.member) {
            return Some(Self {
                member,
                token,
                other_handle: None,
            });
        }
        let handles = HANDLES.lock().clone();
        for handle in handles.iter().filter_map(Weak::upgrade) {
            if let Ok(member) = handle.member(token.member) {
                return Some(Self {
                    member,
                    token,
                    other_handle: Some(handle),
                });
            }
        }
        None
    }

    /// Has `send` make one attempt of a write that may wait for `timeout_ms`.
    pub(super) fn attempt(
        &self,
        request: &Request,
        timeout_ms: Option<i64>,
        patience: &Patience<'_>,
        send: impl Fn(&Sender) -> Result<Reply>,
    ) -> Result<Reply> {
        // A write that acknowledges its job fails by itself if that is not held.
        let acks_job = matches!(request, Request::Write(write) if write.acks.iter().any(|(_, acked)| *acked == self.token));
        let has_waited = !acks_job && self.member.has_waited_for_space(self.token);
        let send = |has_waited| {
            if self.other_handle.is_none() {
                return send(&self.sender(timeout_ms, has_waited));
            }
            if has_waited {
                self.report_wait(Some(0), patience)?;
            }
            send(&Sender::without_job(timeout_ms))
        };
        let reply = match send(has_waited) {
            // Its own worker has answered the job meanwhile, and may have closed since. No other attempt will make this write.
            Err(e)
                if has_waited
                    && matches!(e.kind(), ErrorKind::NotHeld | ErrorKind::Closed)
                    && !self.member.is_abandoned(self.token, patience)? =>
            {
                send(false)?
            }
            reply => reply?,
        };
        if matches!(reply, Reply::Full(_)) && timeout_ms != Some(0) {
            self.member.note_wait_for_space(self.token);
            // If the job is no longer held, the next attempt fails.
            let _ = self.report_wait(timeout_ms, patience);
        }
        Ok(reply)
    }

    fn sender(&self, timeout_ms: Option<i64>, has_waited: bool) -> Sender {
        Sender {
            timeout_ms,
            job: Some((Arc::clone(&self.member.reader), self.token)),
            has_waited,
        }
    }

    /// A timeout of 0 ends the wait. Fails only with NOT_HELD, because the write does not depend on the job's store otherwise.
    fn report_wait(&self, timeout_ms: Option<i64>, patience: &Patience<'_>) -> Result<()> {
        let Some(handle) = &self.other_handle else {
            return Ok(());
        };
        let (request, sender) = (
            Request::Write(Write::default()),
            self.sender(timeout_ms, true),
        );
        let call = Call {
            sender: Some(&sender),
            ..Call::of(&request)
        };
        match handle.call_for(call, None, patience) {
            Err(e) if e.kind() == ErrorKind::NotHeld => Err(e),
            _ => Ok(()),
        }
    }
}
