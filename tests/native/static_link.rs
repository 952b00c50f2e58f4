//! What a static link with `--gc-sections` keeps of the library.

use std::path::Path;
use std::process::Command;

use crate::native::{Linking, ROOT, compile_c, printed, scratch};

/// The store, its key index, and the crates that only those two use.
const OF_THE_STORE: [&str; 5] = [
    "klog::store::",
    "klog::keys::",
    "tantivy_",
    "croner::",
    "jiff::",
];

/// The compiler merges identical functions, and the one that remains may have a name from the store. These are small, such as the
/// destructor of a `Vec`. The store's own destructor alone needs hundreds of kilobytes.
const MERGED_BYTES_MAX: u64 = 8 << 10;

/// The C functions outside `src/ffi/store`.
fn functions_of_the_log_api() -> Vec<String> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(format!("{ROOT}/src/ffi")).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            continue;
        }
        let text = std::fs::read_to_string(path).unwrap();
        for rest in text.split("extern \"C\" fn klog_").skip(1) {
            names.push(format!("klog_{}", rest.split_once('(').unwrap().0));
        }
    }
    names
}

/// The symbols of a sample that also uses these `functions`. Each line has an address, a size, a type and a name.
fn symbols_of(sample: &str, functions: &[String]) -> String {
    let scratch = scratch();
    let mut flags = vec!["-Wl,--gc-sections".to_owned()];
    flags.extend(functions.iter().map(|name| format!("-Wl,-u,{name}")));
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let source = Path::new(ROOT).join(sample);
    let program = compile_c(scratch.path(), &source, "sample", Linking::Static, &flags);
    printed(
        Command::new("nm")
            .args(["--demangle", "--print-size", "--radix=d"])
            .arg(program),
    )
}

fn of_the_store(symbols: &str) -> Vec<&str> {
    let is_of_the_store = |line: &&str| OF_THE_STORE.iter().any(|name| line.contains(name));
    symbols.lines().filter(is_of_the_store).collect()
}

fn bytes_of(symbols: &[&str]) -> u64 {
    let size = |line: &&str| line.split(' ').nth(1)?.parse::<u64>().ok();
    symbols.iter().filter_map(size).sum()
}

#[test]
fn a_program_that_uses_the_whole_log_api_links_no_store() {
    let functions = functions_of_the_log_api();
    assert!(functions.len() > 100, "{functions:?}");
    let symbols = symbols_of("bindings/c/append.c", &functions);
    assert!(symbols.contains("klog::cleaner::"));
    let kept = of_the_store(&symbols);
    assert!(bytes_of(&kept) <= MERGED_BYTES_MAX, "{kept:#?}");
}

#[test]
fn a_program_that_uses_the_store_links_it() {
    let symbols = symbols_of("bindings/c/store/jobs.c", &[]);
    for name in OF_THE_STORE {
        assert!(symbols.contains(name), "{name}");
    }
    assert!(bytes_of(&of_the_store(&symbols)) > 50 * MERGED_BYTES_MAX);
}
