//! Sets what cargo does not: the soname of the shared library, and that it is never unloaded. With the feature `header`
//! renders the C header into OUT_DIR.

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
mod header {
    use std::path::PathBuf;

    /// The files of the header, in the order of reading.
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
        "config.rs",
        "manager.rs",
        "log.rs",
        "append.rs",
        "many.rs",
        "write.rs",
        "appender.rs",
        "read.rs",
        "cursor.rs",
        "groups.rs",
        "view.rs",
        "table.rs",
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
        let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it")).join("klog.h");
        println!("cargo:rerun-if-changed=cbindgen.toml");
        let config = cbindgen::Config::from_file(root.join("cbindgen.toml"))
            .expect("cbindgen.toml is readable");
        let mut builder = cbindgen::Builder::new().with_config(config);
        for source in SOURCES {
            let path = root.join("src/ffi").join(source);
            println!("cargo:rerun-if-changed={}", path.display());
            builder = builder.with_src(path);
        }
        builder
            .generate()
            .expect("src/ffi can be rendered")
            .write_to_file(&out);
    }
}
