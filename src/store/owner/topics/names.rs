//! The names of topics and groups that mean something to a store.
//!
//! The dead letters of group `mail` in topic `jobs` are stored in the topic `jobs.dead.mail`. Only that name links the two.

use crate::error::{Error, Result};
use crate::format::names::check_topic;
use crate::format::store_file::DEAD_LETTERS;

/// The name of a group's dead-letter queue.
pub(crate) fn dead_letters_of(topic: &str, group: &str) -> String {
    [topic, DEAD_LETTERS, group].concat()
}

/// The topic and the group, if this is the name of a dead-letter queue.
pub(crate) fn dead_letter_origin(name: &str) -> Option<(&str, &str)> {
    name.split_once(DEAD_LETTERS)
}

/// Whether `topic` is the dead-letter queue of `group`. The group has offsets there, but only to keep track of its letters.
pub(crate) fn is_own_dead_letters(topic: &str, group: &str) -> bool {
    dead_letter_origin(topic).is_some_and(|(_, own)| own == group)
}

/// Whether a topic is internal, as Kafka's `__consumer_offsets` is. The committed offsets and the sends for later have such topics.
pub(crate) fn is_internal(name: &str) -> bool {
    name.starts_with("__")
}

/// Fails unless a group of this name may consume the topic.
pub(crate) fn check_group(topic: &str, group: &str) -> Result<()> {
    // The name may become part of a topic's, so it follows the same rules.
    if check_topic(group).is_err() {
        return Err(Error::invalid_argument(format!(
            "invalid group name {group:?}: use 1 to 249 of a-z, A-Z, 0-9, '.', '_' and '-'"
        )));
    }
    if is_own_dead_letters(topic, group) {
        return Err(Error::invalid_argument(format!(
            "{topic} has the dead letters of group {group}; read it without a group, requeue them, or delete the topic"
        )));
    }
    Ok(())
}

/// For a group with workers. Fails unless the name of its dead-letter queue is valid and leads back to it.
pub(crate) fn check_work_group(topic: &str, group: &str) -> Result<()> {
    let name = dead_letters_of(topic, group);
    if check_topic(&name).is_err() || dead_letter_origin(&name) != Some((topic, group)) {
        return Err(Error::invalid_argument(format!(
            "group {group} cannot work on {topic}: its dead letters would go to {name}, which is too long or has \"dead\" twice"
        )));
    }
    Ok(())
}
