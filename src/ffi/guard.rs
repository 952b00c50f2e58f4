//! Around every exported function: panics become a status, failures are described, the caller's error struct is checked
//! first. Implements klog.h.

use std::cell::{Cell, RefCell};
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::constants::{KLOG_ERR_PANIC, KLOG_OK};
use super::error;
use super::types::{klog_error, klog_status};
use crate::error::{Error, ErrorKind, Result};

/// What a running call has learnt of its surroundings.
#[derive(Default)]
pub(crate) struct Call {
    /// The poison flag of the manager that it works on.
    poison: RefCell<Option<Arc<AtomicBool>>>,
}

impl Call {
    /// The call works on a manager with this poison flag.
    pub(crate) fn works_on(&self, poison: &Arc<AtomicBool>) {
        *self.poison.borrow_mut() = Some(Arc::clone(poison));
    }
}

thread_local! {
    /// How deep this thread is in calls of ours, so that the hook tells our panics from the program's.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
    /// It has no destructor, so that it works while the thread ends. The call that has panicked takes the text.
    static LAST_PANIC: ManuallyDrop<Cell<Option<String>>> = const { ManuallyDrop::new(Cell::new(None)) };
}

/// Not a `Once`, which would stay locked in a child that is forked while another thread installs the hook.
static HAS_HOOK: AtomicBool = AtomicBool::new(false);

/// The text of a panic inside a call of ours goes into the answer; nothing is printed for it. Others go the way that they
/// went before.
fn install_hook() {
    if !HAS_HOOK.load(Ordering::Relaxed) && !HAS_HOOK.swap(true, Ordering::Relaxed) {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            if DEPTH.get() == 0 {
                before(info);
            } else {
                LAST_PANIC.with(|last| last.set(Some(info.to_string())));
            }
        }));
    }
}

/// Runs the body of the exported function `name`.
pub(crate) fn guard(
    name: &'static str,
    err: *mut klog_error,
    body: impl FnOnce(&Call) -> Result<()>,
) -> klog_status {
    if let Err(status) = enter(err) {
        return status;
    }
    let call = Call::default();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        panic_if_told(name);
        body(&call)
    }));
    leave(name, err, call, outcome)
}

/// This and [`leave`] are not generic, so that all exported functions share one copy.
#[inline(never)]
fn enter(err: *mut klog_error) -> std::result::Result<(), klog_status> {
    error::check(err)?;
    install_hook();
    DEPTH.with(|depth| depth.set(depth.get() + 1));
    Ok(())
}

#[inline(never)]
fn leave(
    name: &str,
    err: *mut klog_error,
    call: Call,
    outcome: std::thread::Result<Result<()>>,
) -> klog_status {
    DEPTH.with(|depth| depth.set(depth.get() - 1));
    match outcome {
        Ok(Ok(())) => KLOG_OK,
        Ok(Err(failure)) => {
            error::fill(err, &failure);
            failure.kind().status()
        }
        Err(payload) => {
            // Dropping another payload than a text could panic again; that one is leaked.
            if !payload.is::<&'static str>() && !payload.is::<String>() {
                std::mem::forget(payload);
            }
            if let Some(poison) = call.poison.into_inner() {
                poison.store(true, Ordering::SeqCst);
            }
            let text = LAST_PANIC
                .with(|last| last.take())
                .unwrap_or_else(|| "a panic without text".to_owned());
            error::fill(
                err,
                &Error::new(
                    ErrorKind::Panic,
                    format!("internal error in {name}: {text}; close the manager"),
                ),
            );
            KLOG_ERR_PANIC
        }
    }
}

/// Does what a test told, before the body of a function.
pub(crate) fn panic_if_told(name: &str) {
    #[cfg(feature = "test-hooks")]
    super::testing::panic_if_told(name);
    #[cfg(not(feature = "test-hooks"))]
    let _ = name;
}
