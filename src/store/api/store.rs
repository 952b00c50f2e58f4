//! The handle of a store.

use std::fmt;
use std::os::fd::RawFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::Topic;
use super::marked_job::{MarkedJob, register};
use super::own_sends::OwnSends;
use super::subscription::CLOSE_TIMEOUT;
use crate::backup::BackupOptions;
use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::MemberId;
use crate::io::{Deadline, RealFs, SystemClock, absolute};
use crate::long_call::Job;
use crate::service::Patience;
use crate::store::node::{Attempt, Node, Sockets};
use crate::store::owner::Host;
use crate::store::protocol::{Call, Reply, Request, SPACE, Sender, unexpected_reply};
use crate::store::{Nack, Position, Status, StoreOptions, Token, TopicOptions};

/// An open store: the topics of one directory. It is thread-safe, and several processes may have the directory open.
///
/// Its clones, topics and subscriptions share it, and dropping the last of them closes it.
#[derive(Clone)]
pub struct Store(Arc<Handle>);

struct Handle {
    node: Arc<Node>,
    own_sends: OwnSends,
}

impl Handle {
    fn close(&self) -> Result<()> {
        let node = &self.node;
        if node.is_inherited() {
            // Its locks and threads are the parent's.
            std::mem::forget(Arc::clone(node));
            return Ok(());
        }
        node.close_members();
        let synced = node.sync_for_close(CLOSE_TIMEOUT);
        node.close(true).and(synced)
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // The next open recovers what a failed close has left.
        let _ = self.close();
    }
}

impl Store {
    /// Opens the store in `dir` with the defaults. It is created and recovered as necessary.
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        Self::open_with(dir, &StoreOptions::default(), &Patience::ENDLESS)
    }

    /// As [`Self::open`]. Waits while the command has the directory, and fails with DIR_LOCKED if a [`Manager`](crate::Manager) or
    /// an exclusive store has it. A broker's directory opens read-only.
    pub fn open_with(
        dir: impl AsRef<Path>,
        options: &StoreOptions,
        patience: &Patience<'_>,
    ) -> Result<Self> {
        let host = Host {
            dir: absolute(dir.as_ref())?,
            fs: Arc::new(RealFs),
            clock: Arc::new(SystemClock),
            has_threads: true,
            bell: Arc::default(),
            index_tail_bytes: crate::keys::TAIL_BYTES,
        };
        Node::open(host, Box::new(Sockets), options, patience)
            .inspect(register)
            .map(Self::of)
    }

    pub(in crate::store) fn of(node: Arc<Node>) -> Self {
        Self(Arc::new(Handle {
            node,
            own_sends: OwnSends::default(),
        }))
    }

    pub(in crate::store) fn node(&self) -> &Node {
        &self.0.node
    }

    pub(super) fn own_sends(&self) -> &OwnSends {
        &self.0.own_sends
    }

    pub(super) fn call(&self, request: &Request, patience: &Patience<'_>) -> Result<Reply> {
        patience.check()?;
        self.node().call(request, patience)
    }

    /// Executes a write, and waits for space.
    pub(super) fn write(&self, call: Call<'_>, patience: &Patience<'_>) -> Result<Vec<Position>> {
        if let Request::Write(write) = call.request {
            write.check_size()?;
        }
        let node = self.node();
        let token = patience
            .job()
            .map(Token::from_words)
            .or_else(super::crew::current_job);
        let job = token.and_then(|token| MarkedJob::find(node, token));
        let attempt = |sender: &Sender| {
            let call = Call {
                wants_view: node.defers_sync(),
                is_in_handler: patience.is_in_handler() || token.is_some(),
                sender: Some(sender),
                ..call
            };
            node.call_for(call, None, patience)
        };
        node.inbox.wait(SPACE, None, patience, || {
            let left = patience.deadline().left();
            let timeout_ms = left.and_then(|left| left.as_millis().try_into().ok());
            let link = node.links();
            let reply = match &job {
                Some(job) => job.attempt(call.request, timeout_ms, patience, attempt),
                None => attempt(&Sender::without_job(timeout_ms)),
            };
            let positions = match (reply?, call.request) {
                (Reply::Stored(positions), _) => positions,
                (Reply::Deferred { positions, stretch }, Request::Write(write)) => {
                    let sent = write.sends.first().zip(positions.last());
                    let ((topic, _), last) = sent.ok_or_else(unexpected_reply)?;
                    node.note_deferred(topic, stretch, last.offset, link);
                    positions
                }
                (Reply::Absorbed { offset, stretch }, Request::Write(write)) => {
                    let (topic, _) = write.sends.first().ok_or_else(unexpected_reply)?;
                    node.note_deferred(topic, stretch, offset, link);
                    vec![Position::NONE]
                }
                (Reply::Full(refusal), _) => {
                    node.inbox.note_write(Some(&refusal));
                    return Ok(Attempt::Wait(Some(refusal)));
                }
                _ => return Err(unexpected_reply()),
            };
            if node.defers_sync() {
                node.unsynced.note_send();
            }
            node.inbox.note_write(None);
            Ok(Attempt::Done(positions))
        })
    }

    /// Declares a topic with the default options.
    pub fn topic(&self, name: &str, kind: TopicKind) -> Result<Topic> {
        self.declare(
            name,
            Some(kind),
            &TopicOptions::default(),
            &Patience::ENDLESS,
        )
    }

    /// Creates a topic, or changes what `options` states. Another kind or partition count than the stored one is INVALID_CONFIG.
    /// Without a kind the topic must exist.
    pub fn declare(
        &self,
        name: &str,
        kind: Option<TopicKind>,
        options: &TopicOptions,
        patience: &Patience<'_>,
    ) -> Result<Topic> {
        self.call(
            &Request::Declare {
                topic: name.to_owned(),
                kind,
                options: options.clone(),
            },
            patience,
        )
        .map(|_| self.named(name))
    }

    /// Deletes a topic with its records, groups and dead letters. For the dead-letter queue of an existing group, only the records.
    pub fn delete_topic(&self, name: &str, patience: &Patience<'_>) -> Result<()> {
        self.call(
            &Request::DeleteTopic {
                topic: name.to_owned(),
            },
            patience,
        )
        .map(drop)
    }

    /// Acknowledges a record, and in a subscription in order the earlier ones of its partition. It survives a crash, is synced
    /// within 100 ms, and can be repeated. Fails with NOT_HELD if the record will be delivered again.
    pub fn ack(&self, token: Token, patience: &Patience<'_>) -> Result<()> {
        self.answer(token, None, patience)
    }

    /// Acknowledges a batch of records, on all their partitions. For a subscription in order that takes one call for each
    /// partition. It is not atomic: after NOT_HELD the other records are acknowledged, and after another error only some may be.
    pub fn ack_many(
        &self,
        tokens: impl IntoIterator<Item = Token>,
        patience: &Patience<'_>,
    ) -> Result<()> {
        let mut tokens: Vec<_> = tokens.into_iter().collect();
        let run_of = |token: &Token| {
            (
                token.member.session,
                token.member.number,
                token.log_index,
                token.serial,
            )
        };
        tokens.sort_by_key(|token| (run_of(token), token.offset));
        let mut outcome = Ok(());
        for run in tokens.chunk_by(|a, b| run_of(a) == run_of(b)) {
            let member = self.node().member(run[0].member)?;
            let is_ordered = member.reader.options.work.is_none();
            for token in &run[if is_ordered { run.len() - 1 } else { 0 }..] {
                match self.ack(*token, patience) {
                    Err(e) if e.kind() != ErrorKind::NotHeld => return Err(e),
                    acked => outcome = outcome.and(acked),
                }
            }
        }
        outcome
    }

    /// Ends a worker's attempt without acknowledging the record. Fails with NOT_HELD if it has already ended.
    pub fn nack(&self, token: Token, nack: Nack, patience: &Patience<'_>) -> Result<()> {
        match nack {
            Nack::Retry(reason) if super::crew::is_stopping() => {
                self.retry_in_shutdown(token, reason, patience)
            }
            Nack::AwaitSpace(reason) => {
                let nack = Nack::AwaitSpace(format!("{reason:.512}"));
                self.answer(token, Some(nack), patience)
            }
            nack => self.answer(token, Some(nack), patience),
        }
    }

    /// Fails an attempt, unless it is the last. The shutdown may have caused the failure, which then must not make a dead letter.
    pub(crate) fn retry_in_shutdown(
        &self,
        token: Token,
        reason: String,
        patience: &Patience<'_>,
    ) -> Result<()> {
        let member = self.node().member(token.member)?;
        if member.has_further_attempt(token) {
            return self.answer(token, Some(Nack::Retry(reason)), patience);
        }
        self.answer(token, Some(Nack::Postpone(Duration::ZERO)), patience)?;
        let text = format!(
            "the last attempt of a job of topic {} failed during a shutdown, so it does not count: {reason:.512}",
            member.reader.topic
        );
        self.node().inbox.warn_throttled("failed-attempt", &text);
        Ok(())
    }

    /// Makes sure that a running attempt is not the last, so that its time limit makes no dead letter during a shutdown. Only the first
    /// call for a last attempt reaches the owner.
    pub(crate) fn spare_attempt(&self, token: Token, patience: &Patience<'_>) -> Result<()> {
        self.node()
            .member(token.member)?
            .spare_attempt(self.node(), token, patience)
    }

    /// Whether a job was taken from its worker, as by [`Topic::retry_jobs`] or [`Topic::discard_jobs`], so that its handler can stop.
    /// It is false once the worker has answered, and from a second before its time limit on.
    pub(crate) fn is_revoked(&self, token: Token, patience: &Patience<'_>) -> Result<bool> {
        patience.check()?;
        self.node()
            .member(token.member)?
            .is_revoked(self.node(), token, patience)
    }

    /// Whether a job's attempt is over, also because the owner has found that its time limit has passed. Only the owner decides that,
    /// because only it knows of its stalls and of waits for space. Fails only with TIMED_OUT or CANCELLED, while no owner can tell.
    pub(crate) fn has_ended(&self, token: Token, patience: &Patience<'_>) -> Result<bool> {
        patience.check()?;
        let member = self.node().member(token.member);
        match member.and_then(|member| member.is_held(self.node(), token, patience)) {
            Err(e) if e.is_io() => Err(Error::new(ErrorKind::TimedOut, e.to_string())),
            Err(e) if !matches!(e.kind(), ErrorKind::TimedOut | ErrorKind::Cancelled) => Ok(true),
            is_held => Ok(!is_held?),
        }
    }

    /// Fails the attempt of a member's job after an exception. If it holds several, none is known to be at fault, and all are spared.
    pub(crate) fn abandon(
        &self,
        member: MemberId,
        reason: String,
        patience: &Patience<'_>,
    ) -> Result<()> {
        let member = self.node().member(member)?;
        member.only_job().map_or(Ok(()), |token| {
            // The job may be that of another thread, which is still reading it.
            let nack = || self.nack(token, Nack::Retry(reason), patience);
            member.unanswered.sparing(token, nack)
        })
    }

    fn answer(&self, token: Token, nack: Option<Nack>, patience: &Patience<'_>) -> Result<()> {
        let member = self.node().member(token.member)?;
        self.node().unsynced.note_answer();
        member.answer(self.node(), token, nack, patience)
    }

    /// Lists the topics and their groups.
    pub fn status(&self, patience: &Patience<'_>) -> Result<Status> {
        match self.call(&Request::Status, patience)? {
            Reply::Status(status) => Ok(status),
            _ => Err(unexpected_reply()),
        }
    }

    /// The metrics of the store and its logs, as OpenMetrics text.
    pub fn metrics(&self, patience: &Patience<'_>) -> Result<String> {
        match self.call(&Request::Metrics, patience)? {
            Reply::Text(text) => Ok(text),
            _ => Err(unexpected_reply()),
        }
    }

    /// Copies the store while it is in use, or brings an earlier backup up to date. The backup is a store that can be opened.
    ///
    /// A topic that the store has deleted stays in the backup until that is pruned, and the call warns of it.
    pub fn backup(
        &self,
        target: impl AsRef<Path>,
        options: BackupOptions,
        patience: &Patience<'_>,
    ) -> Result<()> {
        let job = self.run(patience, |node| {
            Job::backup_with(
                Arc::clone(&node.disk),
                &node.host.dir,
                target.as_ref(),
                options,
            )
        })?;
        let (node, target) = (self.node(), crate::io::absolute(target.as_ref())?);
        for finding in job.findings() {
            if finding.kind == crate::log::FindingKind::Ignored
                && finding.dir == target
                && let Some(partition) = &finding.partition
            {
                let text = format!("backup {}: {partition}: {}", target.display(), finding.text);
                node.inbox.warn_throttled(&text, &text);
            }
        }
        Ok(())
    }

    /// Checks every file. Fails with CORRUPT_MESSAGE for the first corruption.
    pub fn verify(&self, patience: &Patience<'_>) -> Result<()> {
        self.run(patience, |node| {
            Job::verify(Arc::clone(&node.disk), &node.host.dir)
        })
        .map(drop)
    }

    /// Starts a job, and returns it once it has succeeded.
    fn run(
        &self,
        patience: &Patience<'_>,
        start: impl FnOnce(&Node) -> Result<Job>,
    ) -> Result<Job> {
        let check = || {
            self.node().check_open()?;
            self.node().check_directory()?;
            patience.check()
        };
        let job = check().and_then(|()| start(self.node()))?;
        loop {
            match job.wait(
                patience
                    .deadline()
                    .or_earlier(Deadline::within(Duration::from_millis(50))),
            ) {
                Err(e) if e.kind() == ErrorKind::TimedOut && !patience.deadline().has_passed() => {
                    check()?;
                }
                outcome => return outcome.map(|()| job),
            }
        }
    }

    /// Closes it for all its clones. Its subscriptions leave their groups, its deferred sends and acknowledgements are synced, and
    /// waiting calls fail with CLOSED. Fails if a deferred send may have been lost.
    pub fn close(&self) -> Result<()> {
        self.0.close()
    }

    pub(crate) fn events_fd(&self) -> Result<RawFd> {
        self.node().inbox.events_fd()
    }

    pub(crate) fn take_events(
        &self,
        bytes: usize,
        patience: &Patience<'_>,
        give: &dyn Fn(&str) -> Result<()>,
    ) -> Result<()> {
        self.node().inbox.take_events(bytes, patience, give)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({})", self.node().host.dir.display())
    }
}
