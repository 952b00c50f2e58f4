//! The cleaning state of each log, as in Kafka's `LogCleanerManager`: in progress, aborted or paused.
//!
//! At most one *task*, such as a compaction, works on a log at a time, and none while the log is paused. Each task has a [`Watch`],
//! through which other threads read its progress and ask it to stop. This is only the state machine; the log manager does the locking,
//! waiting and waking. Implements tests/spec/cleaner.md 1.1-1.5.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::watch::Watch;
use crate::error::{Error, ErrorKind, Result};
use crate::types::TopicPartition;

/// The state of one log. A log without a state is free to be cleaned.
#[derive(Clone, Debug)]
enum State {
    /// A task is cleaning the log, or applying retention to it on the cleaner's behalf.
    InProgress(Arc<Watch>),
    /// The task was asked to stop, and a caller is waiting for that.
    Aborted(Arc<Watch>),
    /// The log is paused this many times. It cannot be cleaned until each pause has been resumed.
    Paused(u32),
}

impl State {
    /// Returns the word that completes "while it is ..." in an error message.
    const fn name(&self) -> &'static str {
        match self {
            Self::InProgress(_) => "cleaned",
            Self::Aborted(_) => "aborted",
            Self::Paused(_) => "paused",
        }
    }
}

/// How a task on a log ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The task was not aborted, and the log is free to be cleaned again.
    InOrder,
    /// The task was aborted, and the log is now paused for the waiting caller. The task's result must be ignored.
    Aborted,
}

/// The states of all logs.
#[derive(Debug, Default)]
pub struct States(BTreeMap<TopicPartition, State>);

impl States {
    /// Returns whether a log is neither being cleaned nor paused.
    #[must_use]
    pub fn is_free(&self, partition: &TopicPartition) -> bool {
        !self.0.contains_key(partition)
    }

    /// Returns whether a log is paused.
    #[must_use]
    pub fn is_paused(&self, partition: &TopicPartition) -> bool {
        matches!(self.0.get(partition), Some(State::Paused(_)))
    }

    /// Returns whether the task on a log was asked to stop and is still running.
    #[must_use]
    pub fn is_aborted(&self, partition: &TopicPartition) -> bool {
        matches!(self.0.get(partition), Some(State::Aborted(_)))
    }

    /// Returns whether a task is running on any log.
    #[must_use]
    pub fn any_runs(&self) -> bool {
        self.0
            .values()
            .any(|state| matches!(state, State::InProgress(_) | State::Aborted(_)))
    }

    /// Asks all running tasks to stop. Unlike [`Self::abort_and_pause`], this does not pause their logs.
    pub fn abort_all(&self) {
        for state in self.0.values() {
            if let State::InProgress(watch) = state {
                watch.abort();
            }
        }
    }

    /// Returns the watch of the task that is running on a log.
    #[must_use]
    pub fn running(&self, partition: &TopicPartition) -> Option<Arc<Watch>> {
        match self.0.get(partition) {
            Some(State::InProgress(watch) | State::Aborted(watch)) => Some(Arc::clone(watch)),
            Some(State::Paused(_)) | None => None,
        }
    }

    /// Starts a task on a log, and returns its watch. Returns `None` if the log is not free.
    pub fn begin(&mut self, partition: &TopicPartition) -> Option<Arc<Watch>> {
        if !self.is_free(partition) {
            return None;
        }
        let watch = Arc::new(Watch::default());
        self.0
            .insert(partition.clone(), State::InProgress(Arc::clone(&watch)));
        Some(watch)
    }

    /// Ends the task on a log. Fails if there is none.
    pub fn end(&mut self, partition: &TopicPartition) -> Result<Ended> {
        match self.0.get(partition) {
            Some(State::InProgress(_)) => {
                self.0.remove(partition);
                Ok(Ended::InOrder)
            }
            Some(State::Aborted(_)) => {
                self.0.insert(partition.clone(), State::Paused(1));
                Ok(Ended::Aborted)
            }
            other => Err(invalid_transition(partition, "its work ends", other)),
        }
    }

    /// Pauses a log, and asks a running task to stop. Returns true if there is such a task; the caller must then wait until
    /// [`Self::is_paused`]. Fails if the task has already been aborted.
    pub fn abort_and_pause(&mut self, partition: &TopicPartition) -> Result<bool> {
        match self.0.get_mut(partition) {
            None => {
                self.0.insert(partition.clone(), State::Paused(1));
                Ok(false)
            }
            Some(State::Paused(times)) => {
                *times = times.saturating_add(1);
                Ok(false)
            }
            Some(state @ State::InProgress(_)) => {
                if let State::InProgress(watch) = &*state {
                    watch.abort();
                    *state = State::Aborted(Arc::clone(watch));
                }
                Ok(true)
            }
            Some(State::Aborted(_)) => Err(invalid_transition(
                partition,
                "cannot be aborted and paused",
                self.0.get(partition),
            )),
        }
    }

    /// Undoes one pause. Fails if the log is not paused.
    pub fn resume(&mut self, partition: &TopicPartition) -> Result<()> {
        match self.0.get_mut(partition) {
            Some(State::Paused(times)) if *times > 1 => {
                *times -= 1;
                Ok(())
            }
            Some(State::Paused(_)) => {
                self.0.remove(partition);
                Ok(())
            }
            other => Err(invalid_transition(
                partition,
                "cannot be resumed",
                other.as_deref(),
            )),
        }
    }
}

#[cold]
fn invalid_transition(partition: &TopicPartition, what: &str, state: Option<&State>) -> Error {
    let state = state.map_or("neither cleaned nor paused", State::name);
    Error::new(
        ErrorKind::InvalidArgument,
        format!("the cleaning of {partition} {what} while it is {state}"),
    )
    .in_partition(partition.partition)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tp() -> TopicPartition {
        TopicPartition::new("t", 0)
    }

    #[test]
    fn cleaner_md_1_2_only_valid_state_transitions_succeed() {
        // A task that ends normally.
        let mut states = States::default();
        assert!(states.resume(&tp()).is_err());
        assert!(states.end(&tp()).is_err());
        assert!(states.begin(&tp()).is_some());
        assert!(states.begin(&tp()).is_none(), "a task is running");
        assert!(states.resume(&tp()).is_err());
        assert_eq!(states.end(&tp()).unwrap(), Ended::InOrder);
        assert!(states.is_free(&tp()));

        // A task that is aborted leaves the log paused.
        let watch = states.begin(&tp()).unwrap();
        assert!(
            states.abort_and_pause(&tp()).unwrap(),
            "the caller must wait for the task"
        );
        assert!(watch.is_aborted() && !states.is_paused(&tp()));
        assert!(states.abort_and_pause(&tp()).is_err());
        assert!(states.resume(&tp()).is_err());
        assert_eq!(states.end(&tp()).unwrap(), Ended::Aborted);
        assert!(states.is_paused(&tp()));

        // Pauses nest, and need no waiting if no task is running.
        assert!(!states.abort_and_pause(&tp()).unwrap());
        assert!(states.begin(&tp()).is_none());
        assert!(states.end(&tp()).is_err());
        states.resume(&tp()).unwrap();
        assert!(states.is_paused(&tp()), "the log was paused twice");
        states.resume(&tp()).unwrap();
        assert!(states.is_free(&tp()));
        assert!(!states.abort_and_pause(&tp()).unwrap());
        states.resume(&tp()).unwrap();
        assert!(states.is_free(&tp()));
    }
}
