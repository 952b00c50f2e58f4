//! The parts of `Log`, `Manager` and the store's `Engine` own their state, and call each other in one direction only (design.md).

use std::path::Path;

use crate::architecture::{Source, sources};

/// A module, the types that hold its state, and the modules that it may call. Names are separated by blanks.
type Part = (&'static str, &'static str, &'static str);

/// A struct that consists of parts.
struct Owner {
    name: &'static str,
    /// Its directory in `src`.
    dir: &'static str,
    /// What precedes the name of a part in a path.
    roots: &'static str,
    /// The modules with its methods, which may call every part.
    front: &'static str,
    /// Any other module is a helper, and may call only these parts.
    helpers_call: &'static str,
    parts: &'static [Part],
}

const OWNERS: [Owner; 3] = [
    Owner {
        name: "Log",
        dir: "log",
        roots: "super log manager",
        front: "mod api cursor",
        helpers_call: "dir local",
        parts: &[
            ("dir", "DirHealth Shared Monitor SyncRequests SpillFs", ""),
            ("local", "LocalLog", "dir"),
            ("published", "Published Truncation", "dir local"),
            ("read", "Reader", "dir local published"),
            (
                "writer",
                "Writer WriterGuard SyncState",
                "dir local published",
            ),
            ("flush", "Flusher FlushGuard", "dir local published writer"),
            ("read_only", "Refresher", "local published writer"),
            ("key_files", "KeyFiles", "dir local published"),
            ("remove", "Remover", "dir local published writer flush"),
        ],
    },
    Owner {
        name: "Manager",
        dir: "manager",
        roots: "super log manager for_store",
        front: "mod api atomic tasks",
        helpers_call: "",
        parts: &[
            ("context", "Context", ""),
            ("schedule", "Schedule", ""),
            ("report", "Report", ""),
            ("registry", "Registry Update", "context"),
            ("store_file", "StoreFiles", "context registry"),
            ("dirs", "Dirs LogDir", "context report registry store_file"),
            ("cleaning", "Cleaning", "context"),
            ("obstacles", "", ""),
            ("limit_warnings", "LimitWarnings", "context obstacles"),
            ("sweep", "Sweep", "context registry dirs"),
            (
                "retention",
                "Retention",
                "context registry cleaning limit_warnings",
            ),
            (
                "on_roll",
                "OnRoll",
                "context cleaning limit_warnings sweep retention",
            ),
            (
                "topics",
                "Topics",
                "context report registry dirs cleaning on_roll",
            ),
            ("groups", "Groups", "context registry dirs topics"),
            (
                "truncation",
                "Truncations",
                "context registry dirs cleaning groups",
            ),
            (
                "compaction",
                "Compaction",
                "context registry dirs cleaning obstacles limit_warnings on_roll topics groups retention",
            ),
            ("needed", "", "groups"),
            (
                "queues",
                "Queues",
                "context dirs cleaning groups compaction needed",
            ),
            (
                "reclaim",
                "Reclaim",
                "context registry dirs cleaning retention on_roll topics compaction queues",
            ),
            (
                "lifecycle",
                "Lifecycle",
                "context report registry dirs cleaning limit_warnings on_roll topics groups",
            ),
            ("startup", "", "context report registry dirs topics"),
        ],
    },
    Owner {
        name: "Engine",
        dir: "store/owner",
        roots: "owner",
        front: "mod open close requests",
        helpers_call: "",
        parts: &[
            ("context", "Context", ""),
            ("clock", "", "context"),
            ("sessions", "Sessions Session Isolations", "context"),
            ("upkeep", "Upkeep Signal KeyWaiters", "context sessions"),
            ("gate", "Gate", "context upkeep"),
            ("read", "Cursors", "sessions"),
            ("continuation", "", ""),
            ("space", "", "read"),
            ("grace", "Grace", "context"),
            ("fullness", "Fullness", "context space"),
            (
                "topics",
                "Catalog Topic Quota",
                "context sessions upkeep read space",
            ),
            ("admission", "", "space topics"),
            ("views", "", "context topics"),
            (
                "receipts",
                "ReceiptPlace ReceiptWriter",
                "context sessions topics views",
            ),
            ("recovery", "Recovery", "context upkeep gate topics"),
            ("commits", "Commits StoredGroup", "context upkeep topics"),
            (
                "queue",
                "WorkQueue StoredJobs Jobs SourceState",
                "context clock sessions read space topics admission views commits",
            ),
            (
                "groups",
                "Groups Group Assignment GroupSlot",
                "context sessions read topics admission views commits queue",
            ),
            (
                "lookup",
                "Lookups Contention Indexer KeyWaits",
                "context sessions gate read topics views",
            ),
            (
                "sends",
                "Sends",
                "context sessions upkeep space topics admission receipts",
            ),
            ("claims", "Claims", ""),
            ("unique", "Uniques", "read topics groups claims"),
            (
                "timers",
                "Timers TimerThread",
                "context clock upkeep gate continuation space topics receipts recovery sends claims unique",
            ),
            (
                "write",
                "Writes",
                "context sessions upkeep read space topics admission views receipts commits queue groups lookup sends unique timers",
            ),
            (
                "subscriptions",
                "Subscriptions",
                "context sessions upkeep read topics views commits queue groups timers",
            ),
            (
                "jobs",
                "JobRequests",
                "context sessions read continuation topics receipts commits queue groups timers",
            ),
            (
                "admin",
                "Administration",
                "context upkeep read space topics admission views receipts commits queue groups timers write",
            ),
            ("obsolete", "", "read space topics"),
            (
                "report",
                "Reports",
                "context read fullness topics queue groups timers jobs obsolete",
            ),
            (
                "repeats",
                "Repeats",
                "context sessions topics views queue groups",
            ),
            ("transfer", "", "topics views commits queue"),
        ],
    },
];

fn has(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

impl Owner {
    /// The source files of its directory, each with its module.
    fn files(&self) -> Vec<(String, Source)> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("src")
            .join(self.dir);
        let with_module = |source: Source| {
            let inside = source.path.strip_prefix(&root).ok()?;
            // Each file of this folder is a module of its own.
            let inside = inside.strip_prefix("for_store").unwrap_or(inside);
            let first = inside.iter().next()?;
            Some((first.to_str()?.trim_end_matches(".rs").to_owned(), source))
        };
        sources()
            .into_iter()
            .filter(|source| !source.is_test())
            .filter_map(with_module)
            .collect()
    }

    /// Returns what is wrong with a line of code in `module`.
    fn forbidden_use(&self, module: &str, line: &str) -> Option<String> {
        if has(self.front, module) {
            return None;
        }
        let own = self.parts.iter().find(|part| part.0 == module);
        let calls = own.map_or(self.helpers_call, |part| part.2);
        let code: String = line.split('"').step_by(2).collect();
        // A variant, such as `Task::Retention`, names something else.
        let names_type = |name: &str| {
            let is_variant = code == format!("{name},") || code.starts_with(&format!("{name} ="));
            let code = ["Kind", "Task", "Upkeep", "Self", "keys"]
                .iter()
                .fold(code.clone(), |code, of| {
                    code.replace(&format!("{of}::{name}"), "")
                });
            let mut words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
            !name.is_empty() && !is_variant && words.any(|word| word == name)
        };
        let names_module = |name: &str| {
            let mut roots = self.roots.split(' ');
            roots.any(|root| {
                ["::", ";"]
                    .iter()
                    .any(|end| code.contains(&format!("{root}::{name}{end}")))
            })
        };
        if names_type(self.name) || self.front.split(' ').any(names_module) {
            return Some(format!("{module} refers to {}", self.name));
        }
        let others = self
            .parts
            .iter()
            .filter(|part| part.0 != module && !has(calls, part.0));
        let mut used = others.filter(|part| {
            names_module(part.0) || own.is_some() && part.1.split(' ').any(names_type)
        });
        used.next()
            .map(|part| format!("{module} may not call {}", part.0))
    }
}

/// The lines of the fields of a struct.
fn fields_of<'a>(source: &'a Source, name: &str) -> Option<Vec<&'a str>> {
    let mut lines = source.product_code().map(|(_, line)| line);
    let first = lines.find(|line| {
        ['<', '(', ' ']
            .iter()
            .any(|next| line.contains(&format!("struct {name}{next}")))
    })?;
    Some(match first.rsplit_once(name) {
        Some((_, tuple)) if first.ends_with(';') => vec![tuple],
        _ => lines.take_while(|line| *line != "}").collect(),
    })
}

#[test]
fn parts_call_only_earlier_parts_and_never_their_owner() {
    let mut wrong = Vec::new();
    for owner in &OWNERS {
        for (at, part) in owner.parts.iter().enumerate() {
            let is_earlier = |name| owner.parts[..at].iter().any(|earlier| earlier.0 == name);
            assert!(part.2.split_whitespace().all(is_earlier), "{}", part.0);
        }
        for (module, source) in owner.files() {
            for (number, line) in source.product_code() {
                wrong.extend(
                    owner
                        .forbidden_use(&module, line)
                        .map(|why| format!("{}: {why}", source.at(number))),
                );
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn planted_calls_are_found() {
    let [log, manager, store] = &OWNERS;
    for (owner, module, line) in [
        (log, "writer", "use super::flush::Flusher;"),
        (log, "writer", "fn roll(flusher: &Flusher) {"),
        (log, "published", "impl Log {"),
        (log, "segments", "use crate::log::writer::Writer;"),
        (manager, "registry", "use crate::manager::dirs::LogDir;"),
        (manager, "groups", "use super::for_store::queues::Sparse;"),
        (manager, "retention", "fn retain(manager: &Manager) {"),
        (store, "queue", "use crate::store::owner::groups::Group;"),
        (store, "topics", "use crate::store::owner::views;"),
        (store, "sends", "fn fire(timers: &Timers) {"),
        (store, "timers", "impl Engine {"),
    ] {
        assert!(
            owner.forbidden_use(module, line).is_some(),
            "{module}: {line}"
        );
    }
}

#[test]
fn an_owner_has_few_fields_and_its_parts_expose_none() {
    for owner in &OWNERS {
        let files = owner.files();
        let fields = |module: &str, name: &str| {
            let mut here = files.iter().filter(|(of, _)| of == module);
            here.find_map(|(_, source)| fields_of(source, name))
                .unwrap_or_else(|| panic!("{module} has no struct {name}"))
        };
        assert!(
            (5..=13).contains(&fields("mod", owner.name).len()),
            "{}",
            owner.name
        );
        for (module, types, _) in owner.parts {
            for name in types.split_whitespace() {
                let exposed = fields(module, name)
                    .into_iter()
                    .find(|field| field.contains("pub(") || field.contains("pub "));
                assert_eq!(exposed, None, "{name}");
            }
        }
        for (_, source) in &files {
            for (number, line) in source
                .product_code()
                .filter(|(_, line)| line.starts_with("pub"))
            {
                let field = line.split_once(": ").filter(|_| !line.contains("fn "));
                let exposed = line.split_once("->").or(field).map_or("", |(_, of)| of);
                let is_raw = ["Atomic", "Mutex<", "RwLock<", "ArcSwap"]
                    .iter()
                    .any(|raw| exposed.contains(raw));
                assert!(!is_raw, "{}: {line}", source.at(number));
            }
        }
    }
}

/// Rust keeps other modules from these fields, but not the other files of `published`.
#[test]
fn one_file_changes_the_offsets_and_the_segment_list() {
    for field in ["recovery_point", "segments", "log_start", "truncations"] {
        let changes = |source: &Source| {
            let code: String = source.product_code().map(|(_, line)| line).collect();
            ["store", "fetch_", "rcu", "swap", "compare_"]
                .iter()
                .any(|change| code.contains(&format!(".{field}.{change}")))
        };
        let files = OWNERS[0].files().into_iter().map(|(_, source)| source);
        let changing: Vec<_> = files.filter(changes).map(|source| source.path).collect();
        assert!(
            matches!(&changing[..], [only] if only.ends_with("published/mod.rs")),
            "{field}: {changing:?}"
        );
    }
}

#[test]
fn one_file_holds_the_set_of_logs() {
    let holds_logs = |source: &Source| {
        source.product_code().any(|(_, line)| {
            line.contains("RwLock<Logs>") || line.contains("RwLock<Vec<FailedLog>>")
        })
    };
    let mut holders = OWNERS[1].files();
    holders.retain(|(_, source)| holds_logs(source));
    assert!(matches!(&holders[..], [(_, only)] if only.path.ends_with("manager/registry.rs")));
}

/// The check above knows a part of the store only by its full path, so no other may be used.
#[test]
fn the_parts_of_the_store_name_each_other_in_full() {
    let store = &OWNERS[2];
    for (module, source) in store.files() {
        if has(store.front, &module) {
            continue;
        }
        assert!(
            store.parts.iter().any(|part| part.0 == module),
            "{module} is not in the table"
        );
        let is_root = source.path.ends_with(format!("owner/{module}.rs"))
            || source.path.ends_with(format!("owner/{module}/mod.rs"));
        for (number, line) in source.product_code() {
            let leaves_part = line.contains("super::super") || is_root && line.contains("super::");
            assert!(
                !leaves_part && !line.contains("owner::{"),
                "{}: {line}",
                source.at(number)
            );
        }
    }
}

/// That file stores what it lets others change.
#[test]
fn one_file_hands_out_mutable_jobs() {
    let holds_jobs = |source: &Source| {
        let mut lines = source.product_code();
        lines.any(|(_, line)| line.ends_with("jobs: Jobs,") || line.contains("-> &mut Jobs"))
    };
    let mut holders = OWNERS[2].files();
    holders.retain(|(_, source)| holds_jobs(source));
    assert!(matches!(&holders[..], [(_, only)] if only.path.ends_with("queue/stored.rs")));
}

/// The manager's own calls are public, so the compiler cannot keep the store from them.
#[test]
fn the_store_appends_only_with_a_permit() {
    for (_, source) in OWNERS[2].files() {
        // A rename stores its commits without records.
        if source.path.ends_with("owner/admission.rs") || source.path.ends_with("admin/rename.rs") {
            continue;
        }
        for (number, line) in source.product_code() {
            let appends = [
                "manager.write(",
                "manager().write(",
                ".append_batches",
                ".append_before_sync(",
                "AppendContext",
                "log.append(",
                "Admitted",
            ];
            assert!(
                !appends.iter().any(|call| line.contains(call)),
                "{}",
                source.at(number)
            );
        }
    }
}

#[test]
fn the_state_of_jobs_does_no_io() {
    let mut files = OWNERS[2].files();
    files.retain(|(_, source)| {
        source
            .path
            .ancestors()
            .any(|dir| dir.ends_with("queue/state"))
    });
    assert!(files.len() > 5);
    for (_, source) in &files {
        for (number, line) in source.product_code() {
            for word in [
                "crate::log",
                "crate::manager",
                "StoredGroup",
                "Result",
                "Mutex",
            ] {
                assert!(!line.contains(word), "{}: {word}", source.at(number));
            }
        }
    }
}

#[test]
fn the_sync_state_does_no_io() {
    let files = OWNERS[0].files();
    let (_, source) = files
        .iter()
        .find(|(_, source)| source.path.ends_with("sync_state.rs"))
        .unwrap();
    for (number, line) in source.product_code() {
        for word in ["FileSystem", "LocalLog", "Result", ".sync", "Mutex"] {
            assert!(!line.contains(word), "{}: {word}", source.at(number));
        }
    }
}
