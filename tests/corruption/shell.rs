//! Runs the command with relative paths, as an operator types them.

use std::path::Path;
use std::process::Command;

use crate::support::{command, fixture};

const PRELUDE: &str = r#"
set -eux
spoil() { printf XXXX | dd of="$1" bs=1 seek="$2" conv=notrunc status=none; }
records() { klog cat "$@" | wc -l; }
fails() { local status=0; "$@" >out 2>&1 || status=$?; tail out; [ $status = 1 ]; }
said() { grep -q -- "$1" out; }
never() { [ "$(grep -cE -- "$1" out)" = 0 ]; }
fill() { seq "$2" "$3" | klog append "$1" t-0 --create --template %v --batch-bytes 200 --config internal.segment.bytes=2000; }
middle=ledger-0/00000000000000000025.log
first=00000000000000000000
metadata=d/__cluster_metadata-0
mv configured-broker d
chmod -R u+w d
"#;

/// Runs a bash script beside `d`, a stopped broker's directory. Every line must succeed.
pub(crate) fn run(script: &str) {
    let broker = fixture::extract("configured-broker");
    let bin = Path::new(command::binary()).parent().unwrap();
    let output = Command::new("bash")
        .args(["-c", &format!("{PRELUDE}{script}")])
        .env(
            "PATH",
            format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()),
        )
        .current_dir(broker.dir.parent().unwrap())
        .output()
        .unwrap();
    let tail = |bytes: &[u8]| {
        String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(700)..]).into_owned()
    };
    assert!(
        output.status.success(),
        "{}\n{}",
        tail(&output.stdout),
        tail(&output.stderr)
    );
}
