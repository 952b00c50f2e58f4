//! The store in the C ABI.

pub mod jobs;
pub mod keys;
mod lent;
pub mod lifecycle;
mod records;
pub mod subscription;
pub mod topic;
pub mod transaction;
pub mod unique;

use super::args::{array, check_flags, check_reserved};
use super::constants::{
    KLOG_CALL_FOR_JOB, KLOG_CALL_IN_HANDLER, KLOG_CALL_NOTIFY, KLOG_CALL_READ_AHEAD,
    KLOG_CALL_REVERSE,
};
use super::handles::{self, Kind};
use super::types::{klog_call, klog_store};
use crate::error::{Error, Result};
use crate::io::Deadline;
use crate::service::Patience;
use crate::store::{Setting, Store};

fn waiting<T>(call: *const klog_call, work: impl FnOnce(&Patience<'_>) -> Result<T>) -> Result<T> {
    let whole = call.cast::<super::types::klog_job_call>();
    let [call] = array(call, usize::from(!call.is_null()), "call")? else {
        return work(&Patience::ENDLESS);
    };
    check_flags(
        call.flags,
        KLOG_CALL_NOTIFY
            | KLOG_CALL_IN_HANDLER
            | KLOG_CALL_READ_AHEAD
            | KLOG_CALL_REVERSE
            | KLOG_CALL_FOR_JOB,
        "call.flags",
    )?;
    check_reserved(&[call.reserved.into()], "call")?;
    let token = super::cancel::token(call.cancel)?;
    let patience = super::cancel::patience(Deadline::after(call.timeout_ms)?, token.as_ref());
    let patience = patience.notifying(call.flags & KLOG_CALL_NOTIFY != 0);
    let whole = array(
        whole,
        usize::from(call.flags & KLOG_CALL_FOR_JOB != 0),
        "call",
    )?;
    let patience = patience.with_job(whole.first().map(|whole| whole.job.token));
    work(&patience.in_handler(call.flags & KLOG_CALL_IN_HANDLER != 0))
}

fn with_store<T>(
    store: klog_store,
    call: *const klog_call,
    work: impl FnOnce(&Store, &Patience<'_>) -> Result<T>,
) -> Result<T> {
    handles::with_opaque(Kind::Store, store.id, |store| {
        waiting(call, |patience| work(store, patience))
    })
}

fn setting(value: i64, name: &str) -> Result<Setting> {
    match value {
        0 => Ok(Setting::Keep),
        -1 => Ok(Setting::Unlimited),
        1.. => Ok(Setting::Limit(value.unsigned_abs())),
        _ => Err(Error::invalid_argument(format!(
            "{name} is {value}; use a positive limit, 0 to keep the stored one, or -1 for none"
        ))),
    }
}
