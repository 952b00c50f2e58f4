//! A request with its context: the place for its receipt, and what its caller has read.

use std::sync::Arc;

use super::{Reader, Request};
use crate::format::writer_history::WrittenBy;
use crate::store::Token;
use crate::types::Offset;

/// A request for the owner.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Call<'a> {
    pub(in crate::store) request: &'a Request,
    pub(in crate::store) ticket: Option<Ticket>,
    /// What the offsets in the request refer to. A fetch or an answer has one. A write has one for each condition, and then one
    /// for each acknowledgement.
    pub(in crate::store) views: &'a [Option<View>],
    /// Whether the reply to a get, a fetch or a deferred send should say which records it is about.
    pub(in crate::store) wants_view: bool,
    /// Whether a job waits for the write.
    pub(in crate::store) is_in_handler: bool,
    /// The transaction that a get or a write belongs to, if that takes turns with others.
    pub(in crate::store) contender: Option<Contender>,
    /// Only a write has one.
    pub(in crate::store) sender: Option<&'a Sender>,
}

/// A [`Call`] as it was decoded.
#[derive(Debug)]
pub(in crate::store) struct OwnedCall {
    pub(in crate::store) request: Request,
    pub(in crate::store) ticket: Option<Ticket>,
    pub(in crate::store) views: Vec<Option<View>>,
    pub(in crate::store) wants_view: bool,
    pub(in crate::store) is_in_handler: bool,
    pub(in crate::store) contender: Option<Contender>,
    pub(in crate::store) sender: Option<Sender>,
}

/// Who makes a write, as far as that matters in a full store.
#[derive(Clone, Debug)]
pub(in crate::store) struct Sender {
    /// How long it still waits for space. `None` has no limit.
    pub(in crate::store) timeout_ms: Option<i64>,
    /// The record that it is handling.
    pub(in crate::store) job: Option<(Arc<Reader>, Token)>,
    /// Whether a write for that job has waited for space, and the job is not answered yet. In a write without any content,
    /// it reports that one through another handle waits.
    pub(in crate::store) has_waited: bool,
}

impl Sender {
    pub(in crate::store) fn without_job(timeout_ms: Option<i64>) -> Self {
        Self {
            timeout_ms,
            job: None,
            has_waited: false,
        }
    }

    pub(in crate::store) fn waits(&self) -> bool {
        self.timeout_ms.is_none_or(|ms| ms > 0)
    }

    pub(in crate::store) fn waiting_job(&self) -> Option<&(Arc<Reader>, Token)> {
        self.job.as_ref().filter(|_| self.has_waited)
    }
}

/// A transaction that takes turns with others that want the same key.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Contender {
    /// No other transaction of the session has it.
    pub(in crate::store) number: u64,
    /// Whether the reply to a get may be `Empty`. The session is then woken on the transaction's channel.
    pub(in crate::store) may_wait: bool,
}

/// Where the owner writes the [receipt](super::receipt) of a call, in the session file of its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) struct Ticket {
    /// No other call of the session has it.
    pub(in crate::store) id: u64,
    /// That of the file which the client has locked. A copy of the file proves nothing.
    pub(in crate::store) inode: u64,
    pub(in crate::store) position: u64,
    pub(in crate::store) bytes: u64,
    /// Whether an earlier attempt has had no reply.
    pub(in crate::store) is_repeated: bool,
}

/// Which records a caller has read in a topic. An offset alone does not tell: the topic may have been created again, or an I/O
/// error may have lost records that were not synced yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::store) struct View {
    pub(in crate::store) instance: u64,
    /// Log indexes in ascending order, each with the last writer in its history after the read.
    pub(in crate::store) writers: Vec<(u32, WrittenBy)>,
}

/// The records that one writer has appended to one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::store) struct Stretch {
    pub(in crate::store) instance: u64,
    pub(in crate::store) log_index: u32,
    pub(in crate::store) writer: WrittenBy,
}

/// The deferred sends of a handle in one stretch. A failure loses only the end of a log, so the last record stands for all.
#[derive(Clone, Debug)]
pub(in crate::store) struct DeferredSends {
    pub(in crate::store) topic: String,
    pub(in crate::store) stretch: Stretch,
    pub(in crate::store) last: Offset,
}

impl<'a> Call<'a> {
    /// A call without any context.
    pub(in crate::store) fn of(request: &'a Request) -> Self {
        Self {
            request,
            ticket: None,
            views: &[],
            wants_view: false,
            is_in_handler: false,
            contender: None,
            sender: None,
        }
    }

    pub(in crate::store) fn view(&self, index: usize) -> Option<&'a View> {
        self.views.get(index)?.as_ref()
    }

    pub(in crate::store) fn is_plain(&self) -> bool {
        self.ticket.is_none()
            && self.views.iter().all(Option::is_none)
            && !self.wants_view
            && !self.is_in_handler
            && self.contender.is_none()
    }
}

impl OwnedCall {
    pub(in crate::store) fn as_call(&self) -> Call<'_> {
        Call {
            request: &self.request,
            ticket: self.ticket,
            views: &self.views,
            wants_view: self.wants_view,
            is_in_handler: self.is_in_handler,
            contender: self.contender,
            sender: self.sender.as_ref(),
        }
    }
}

impl View {
    pub(in crate::store) fn writer(&self, log_index: u32) -> Option<WrittenBy> {
        let at = self
            .writers
            .binary_search_by_key(&log_index, |(log_index, _)| *log_index);
        at.ok().map(|at| self.writers[at].1)
    }

    /// The part that is about one log.
    pub(in crate::store) fn of_log(&self, log_index: u32) -> Option<Self> {
        Some(Self {
            instance: self.instance,
            writers: vec![(log_index, self.writer(log_index)?)],
        })
    }
}
