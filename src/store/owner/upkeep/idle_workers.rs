//! The sessions whose workers wait only because their group has no job. A send *calls* one of each group, not all.
//!
//! The called session may be stopped, dying or no longer interested. It has claimed nothing, so that costs no attempt. If no worker of
//! the group asks for a job within [`ANSWER_TIME`], all are woken.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::store::owner::sessions::Session;

pub(super) const ANSWER_TIME: Duration = Duration::from_millis(20);

/// By group, in one topic. No line is empty.
#[derive(Default)]
pub(super) struct IdleWorkers(BTreeMap<String, Line>);

#[derive(Default)]
struct Line {
    /// The first has waited the longest.
    sessions: VecDeque<Weak<Session>>,
    /// Whether the group may have a job that these were not woken for.
    awaits_answer: bool,
}

impl IdleWorkers {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn enlist(&mut self, group: &str, session: &Arc<Session>) {
        let sessions = &mut self.0.entry(group.to_owned()).or_default().sessions;
        sessions.retain(|other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(session));
        sessions.push_back(Arc::downgrade(session));
    }

    /// Moves the first session of one group, or of each, to `woken`. Returns whether others depend on its answer.
    pub(super) fn call(&mut self, only: Option<&str>, woken: &mut Vec<Weak<Session>>) -> bool {
        let mut has_others = false;
        self.0.retain(|group, line| {
            if only.is_none_or(|only| only == group) {
                woken.extend(line.sessions.pop_front());
                line.awaits_answer = true;
                has_others |= !line.sessions.is_empty();
            }
            !line.sessions.is_empty()
        });
        has_others
    }

    /// Notes that the group has no job left to start.
    pub(super) fn settle(&mut self, group: &str) {
        if let Some(line) = self.0.get_mut(group) {
            line.awaits_answer = false;
        }
    }

    pub(super) fn take_unanswered(&mut self, woken: &mut Vec<Weak<Session>>) {
        self.0.retain(|_, line| {
            if line.awaits_answer {
                woken.extend(line.sessions.drain(..));
            }
            !line.awaits_answer
        });
    }

    pub(super) fn take_all(&mut self, woken: &mut Vec<Weak<Session>>) {
        for line in std::mem::take(&mut self.0).into_values() {
            woken.extend(line.sessions);
        }
    }
}
