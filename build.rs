//! Sets what cargo does not: the soname of the shared library, and that it is never unloaded. With the feature `header`
//! renders the C headers into OUT_DIR.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // The soname is the ABI number, not the version (c-abi.md). Thread-locals of Rust do not survive an unload; macOS never
    // unloads a library that has them.
    let flags = match std::env::var("CARGO_CFG_TARGET_OS")
        .unwrap_or_default()
        .as_str()
    {
        "linux" | "android" => "-soname,libklog.so.0,-z,nodelete,-z,relro,-z,now",
        "macos" => "-install_name,@rpath/libklog.0.dylib",
        other => {
            println!(
                "cargo::error=klog supports Linux and macOS, not {other}. On Windows, build and run it in WSL 2."
            );
            return;
        }
    };
    println!("cargo:rustc-cdylib-link-arg=-Wl,{flags}");
    #[cfg(feature = "header")]
    header::render();
}

#[cfg(feature = "header")]
#[allow(
    clippy::disallowed_methods,
    clippy::panic,
    reason = "this runs at build time"
)]
mod header {
    use std::path::PathBuf;

    /// The files that cbindgen reads.
    const SOURCES: &[&str] = &[
        "constants.rs",
        "types/basics.rs",
        "types/manager.rs",
        "types/append.rs",
        "types/read.rs",
        "types/upkeep.rs",
        "types/table.rs",
        "types/store.rs",
        "version.rs",
        "store/lifecycle.rs",
        "store/topic.rs",
        "store/keys.rs",
        "store/subscription.rs",
        "store/transaction.rs",
        "store/jobs.rs",
        "store/unique.rs",
        "config.rs",
        "manager.rs",
        "log.rs",
        "segments.rs",
        "append.rs",
        "many.rs",
        "write.rs",
        "appender.rs",
        "read.rs",
        "cursor.rs",
        "topic_cursor.rs",
        "groups.rs",
        "view.rs",
        "table.rs",
        "get.rs",
        "codec.rs",
        "offsets.rs",
        "topic_config.rs",
        "truncate.rs",
        "maintain.rs",
        "clean.rs",
        "moving.rs",
        "job.rs",
        "cancel.rs",
        "wait.rs",
        "metrics.rs",
        "events.rs",
    ];

    pub(super) fn render() {
        let root = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it"));
        let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it"));
        println!("cargo:rerun-if-changed=cbindgen.toml");
        let config = cbindgen::Config::from_file(root.join("cbindgen.toml"))
            .expect("cbindgen.toml is readable");
        let prelude = config.after_includes.clone().expect("cbindgen.toml has it");
        let mut builder = cbindgen::Builder::new().with_config(config);
        for source in SOURCES {
            let path = root.join("src/ffi").join(source);
            println!("cargo:rerun-if-changed={}", path.display());
            builder = builder.with_src(path);
        }
        let mut flat = Vec::new();
        let bindings = builder.generate().expect("src/ffi can be rendered");
        bindings.write(&mut flat);
        let flat = String::from_utf8(flat).expect("the sources are UTF-8");
        println!("cargo:rerun-if-changed={SECTIONS}");
        let sections = std::fs::read_to_string(root.join(SECTIONS)).expect("it is readable");
        let (log, store) = sections.split_once("== klog_store.h").expect("it has both");
        let (head, body) = flat.split_once(&prelude).expect("cbindgen copies it");
        let mut left: Vec<_> = body.split("\n\n").filter_map(Item::parse).collect();
        let log = arrange(&[head, &prelude].concat(), log, &mut left) + LOG_END;
        let store = arrange(STORE_HEAD, store, &mut left) + STORE_END;
        let missing: Vec<_> = left.iter().map(|item| item.name).collect();
        assert!(missing.is_empty(), "add these to {SECTIONS}: {missing:?}");
        for (name, text) in [("klog.h", log), ("klog_store.h", store)] {
            std::fs::write(out.join(name), text).expect("OUT_DIR is writable");
        }
    }

    const SECTIONS: &str = "src/ffi/sections.txt";

    /// Each header includes the other, so a program may name either.
    const LOG_END: &str = "#include \"klog_store.h\"\n\n#endif  /* KLOG_H */\n";
    const STORE_END: &str = "#endif  /* KLOG_STORE_H */\n";
    const STORE_HEAD: &str = r#"/*
 * klog_store.h: durable queues, event histories and tables on klog's log.
 *
 * A send is durable when it returns, and several processes may share the directory. docs/using/store.md introduces the store.
 * klog.h includes this file, and has the conventions of all calls, the statuses and the shared types.
 *
 * This file is generated from src/ffi by `make header`. Do not edit it.
 *
 * CONTENTS
 *
 * @CONTENTS@
 */

#ifndef KLOG_STORE_H
#define KLOG_STORE_H

#include "klog.h"
"#;

    /// A constant, a type or a function, with its comment.
    struct Item<'a> {
        name: &'a str,
        text: &'a str,
    }

    impl<'a> Item<'a> {
        /// Returns `None` for the blocks of the header that declare nothing.
        fn parse(block: &'a str) -> Option<Self> {
            let text = Some(block.trim()).filter(|text| text.starts_with("/**"));
            let mut words = words_of(block);
            let name = match words.next()? {
                "define" => words.next(),
                "typedef" => words.last(),
                "ifdef" | "endif" => None,
                _ => words_of(block)
                    .find(|word| word.starts_with("klog_") && block.contains(&format!("{word}("))),
            }?;
            let text = text.unwrap_or_else(|| panic!("{name} has no doc comment"));
            Some(Self { name, text })
        }
    }

    /// The identifiers outside the comments.
    fn words_of(block: &str) -> impl Iterator<Item = &str> {
        let code = block
            .lines()
            .filter(|line| !line.trim_start().starts_with(['/', '*']));
        code.flat_map(|line| line.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'))
            .filter(|word| !word.is_empty())
    }

    /// Moves the first item that `is_wanted` from `left` to `out`, after the items that it uses. Returns whether there was one.
    fn place(left: &mut Vec<Item<'_>>, is_wanted: &dyn Fn(&str) -> bool, out: &mut String) -> bool {
        let Some(index) = left.iter().position(|item| is_wanted(item.name)) else {
            return false;
        };
        let item = left.remove(index);
        for used in words_of(item.text) {
            place(left, &|name| name == used, out);
        }
        *out += item.text;
        *out += "\n\n";
        true
    }

    /// Returns `head`, followed by the items of `sections`, which it takes from `left`. cbindgen's own order is all constants, then all
    /// types, then all functions.
    fn arrange(head: &str, sections: &str, left: &mut Vec<Item<'_>>) -> String {
        let (mut contents, mut body) = (Vec::new(), String::new());
        for line in sections.lines().filter(|line| !line.starts_with('#')) {
            if line.starts_with(|c: char| !c.is_whitespace()) {
                let (title, rule) = (format!("{}. {line}", contents.len() + 1), "=".repeat(110));
                body += &["/* ", &rule, "\n * ", &title, "\n * ", &rule, " */\n\n"].concat();
                contents.push(format!(
                    "{}{title}",
                    if contents.len() < 9 { " " } else { "" }
                ));
                continue;
            }
            for pattern in line.split_whitespace() {
                let matches = |name: &str| match pattern.strip_suffix('*') {
                    Some(prefix) => name.starts_with(prefix),
                    None => name == pattern,
                };
                let is_known = place(left, &matches, &mut body);
                assert!(is_known, "{SECTIONS}: nothing is left for {pattern}");
                while place(left, &matches, &mut body) {}
            }
        }
        let head = head.replace("@CONTENTS@", &contents.join("\n * "));
        format!(
            "{head}\n#ifdef __cplusplus\nextern \"C\" {{\n#endif\n\n{body}#ifdef __cplusplus\n}}\n#endif\n\n"
        )
    }
}
