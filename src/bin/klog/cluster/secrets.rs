//! Keeps passwords out of the process's arguments, which every user of the machine can read.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

use klog::{Error, ErrorKind, Result};

const SECRET_KEYS: [&str; 6] = [
    "password",
    "secret",
    "passphrase",
    "key.pem",
    "oauthbearer.config",
    "jaas.config",
];
/// What stands for a value in the arguments.
const HIDDEN: &str = "(hidden)";

pub(super) fn is_secret(key: &str) -> bool {
    key.ends_with("keystore.key") || SECRET_KEYS.iter().any(|part| key.contains(part))
}

/// Returns the `KEY=VALUE` pairs of `-X`. If one has a secret, the command first starts again in this process, with that pair in its
/// environment, which other users cannot read.
pub(super) fn hide(pairs: &[String]) -> Result<Vec<String>> {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    let (mut all, mut moved) = (Vec::new(), Vec::new());
    for (index, pair) in pairs.iter().enumerate() {
        let variable = format!("KLOG_CLIENT_PROPERTY_{index}");
        match pair.split_once('=') {
            Some((_, HIDDEN)) => {
                all.push(std::env::var(&variable).unwrap_or_else(|_| pair.clone()));
            }
            Some((key, value)) if is_secret(key) => {
                for word in &mut words {
                    // The option may be in the same word.
                    if let Some(text) = word.to_str().filter(|text| text.ends_with(pair)) {
                        *word = format!("{}{HIDDEN}", &text[..text.len() - value.len()]).into();
                    }
                }
                moved.push((variable, pair));
            }
            _ => all.push(pair.clone()),
        }
    }
    let ([name, rest @ ..], false) = (&words[..], moved.is_empty()) else {
        return Ok(all);
    };
    let failure = match std::env::current_exe() {
        Ok(program) => Command::new(program)
            .arg0(name)
            .args(rest)
            .envs(moved)
            .exec(),
        Err(e) => e,
    };
    let text = format!(
        "cannot remove a password from the command line: {failure}; pass it in a file with -F"
    );
    Err(Error::new(ErrorKind::InvalidConfig, text))
}
