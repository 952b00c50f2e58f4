//! Changes to whole topics and groups, and to the store's size limit.
//!
//! Most cannot be repeated safely, but a remote caller sends its call again if the process that owns the store dies before its reply.
//! So a call first records its intent in a *receipt*, from which the next owning process finds out whether the change was made.

mod command;
mod groups;
mod rename;
mod topics;

use std::sync::Arc;

use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::io::check_limit;
use crate::log::Log;
use crate::store::owner::context::Context;
use crate::store::owner::groups::Groups;
use crate::store::owner::read::Cursors;
use crate::store::owner::timers::Timers;
use crate::store::owner::topics::Catalog;
use crate::store::owner::upkeep::Upkeep;
use crate::types::TopicPartition;

pub(crate) struct Administration {
    context: Arc<Context>,
    upkeep: Arc<Upkeep>,
    cursors: Arc<Cursors>,
    catalog: Arc<Catalog>,
    groups: Arc<Groups>,
    timers: Arc<Timers>,
}

impl Administration {
    pub(crate) fn new(
        context: &Arc<Context>,
        upkeep: &Arc<Upkeep>,
        cursors: &Arc<Cursors>,
        catalog: &Arc<Catalog>,
        groups: &Arc<Groups>,
        timers: &Arc<Timers>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            upkeep: Arc::clone(upkeep),
            cursors: Arc::clone(cursors),
            catalog: Arc::clone(catalog),
            groups: Arc::clone(groups),
            timers: Arc::clone(timers),
        }
    }

    fn log_of(&self, topic: &str, partition: i32) -> Result<Arc<Log>> {
        self.context
            .manager()
            .log(&TopicPartition::new(topic, partition))
    }
}

/// Stores the size limit of the store. It applies once the log manager is opened again, because an open one cannot change its limit.
pub(crate) fn store_limit(context: &Context, limit: Option<u64>) -> Result<()> {
    // A ring deletes its oldest records only at a limit, so without any it would fill the disk.
    let needs_limit = |log: &&Arc<Log>| {
        log.config().kind() == Some(TopicKind::Ring) && log.config().retention_bytes.is_none()
    };
    if let Some(limit) = limit {
        check_limit(context.dir(), context.fs().volume(context.dir()), limit)?;
    } else if let Some(ring) = context.manager().logs().iter().find(needs_limit) {
        let text = format!(
            "the ring {} needs the store's size limit; give it one of its own first",
            ring.partition().topic
        );
        return Err(Error::new(ErrorKind::InvalidConfig, text));
    }
    context.manager().store_limit(context.dir(), limit)
}
