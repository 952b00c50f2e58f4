//! Checks in a simulation that the ledger follows from the files.

use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;

use crate::io::{FileSystem, Space};

impl Space {
    /// Panics unless each file is counted with its size, and every claim and loan was returned. No write may be running.
    pub(crate) fn recount(&self, fs: &dyn FileSystem) {
        assert_eq!(self.promised(), 0, "a permit has outlived its write");
        let Some(ledger) = self.ledger.get() else {
            return;
        };
        let state = ledger.state.lock();
        let (mut used, mut record_bytes, mut allowances) = (ledger.fixed, 0, 0);
        for (path, entry) in &state.entries {
            let (path, bytes) = (Path::new(path), entry.bytes.load(SeqCst));
            used += bytes;
            record_bytes += u64::from(entry.is_segment) * bytes;
            allowances += ledger.allowance(entry);
            if entry.is_dir {
                for inner in fs.list(path).unwrap_or_default() {
                    let inner = path.join(inner.name);
                    assert!(
                        state.entries.contains_key(inner.as_os_str()),
                        "{} is not counted",
                        inner.display()
                    );
                }
            } else {
                let found = fs.stat(path).ok().map(|stat| ledger.blocks_of(stat.len));
                assert_eq!(Some(bytes), found, "{}", path.display());
            }
        }
        assert_eq!(
            (state.used, state.record_bytes, state.allowances),
            (used, record_bytes, allowances)
        );
        assert_eq!(
            ledger.taken.load(SeqCst),
            used + allowances,
            "a claim was not released"
        );
        assert_eq!(
            (state.rewrites, state.overdraft),
            (0, 0),
            "a rewrite has kept its loan"
        );
    }
}
