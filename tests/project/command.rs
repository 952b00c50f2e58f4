//! The layers of the command: shared code imports no verb, and no verb imports another.

use crate::architecture::sources;

/// The modules of `src/bin/klog`, the highest first.
const LAYERS: [&str; 17] = [
    "main",
    "command_line",
    "help",
    "commands",
    "verb",
    "archive",
    "cluster",
    "plan",
    "read",
    "options",
    "records",
    "attention",
    "store",
    "memory",
    "signals",
    "select",
    "output",
];

/// The forbidden paths in the `code` of a module, such as `commands/cat/range`.
fn violations(module: &str, code: &str, verbs: &[&str]) -> Vec<String> {
    let own: Vec<_> = module.split('/').collect();
    let rank = |name: &str| LAYERS.iter().position(|layer| *layer == name);
    assert!(rank(own[0]).is_some(), "add {} to LAYERS", own[0]);
    let code = code.replace(", ", ",").replace("{ ", "{");
    let starts = code
        .match_indices("crate::")
        .chain(code.match_indices("super::"));
    let mut found = Vec::new();
    for (at, _) in starts.filter(|(at, _)| !code[..*at].ends_with(':')) {
        let is_end = |c: char| !c.is_alphanumeric() && !"_:{,".contains(c);
        let text = code[at..].split(is_end).next().unwrap_or_default();
        let (stem, members) = text.split_once('{').unwrap_or((text, ""));
        for member in members.split(',') {
            let mut path = own.clone();
            for part in stem.split("::").chain(member.split("::")) {
                match part {
                    "crate" => path.clear(),
                    "super" => drop(path.pop()),
                    "" => {}
                    name => path.push(name),
                }
            }
            let is_wrong = match (&*own, &*path) {
                (["commands", verb, ..], ["commands", other, ..]) => {
                    verb != other && verbs.contains(other)
                }
                (_, [layer, ..]) => rank(layer) < rank(own[0]),
                _ => false,
            };
            if is_wrong {
                found.push(path.join("::"));
            }
        }
    }
    found
}

#[test]
fn no_helper_imports_a_verb_and_no_verb_another() {
    let sources = sources();
    let modules: Vec<_> = sources
        .iter()
        .filter_map(|source| {
            let file = source.path.to_str()?.split_once("src/bin/klog/")?.1;
            Some((file.strip_suffix(".rs")?.trim_end_matches("/mod"), source))
        })
        .collect();
    let verbs: Vec<_> = modules
        .iter()
        .filter_map(|(name, _)| name.strip_prefix("commands/"))
        .collect();
    assert!(verbs.contains(&"cat") && verbs.contains(&"ls"));
    for (module, source) in &modules {
        let code: Vec<_> = source.product_code().map(|(_, line)| line).collect();
        let found = violations(module, &code.join(" "), &verbs);
        assert!(found.is_empty(), "{module} imports {found:?}");
    }
}

#[test]
fn every_spelling_of_a_forbidden_import_is_found() {
    for (module, code, expected) in [
        ("select", "use crate::commands::ls;", "commands::ls"),
        ("memory", "use super::{select, commands};", "commands"),
        (
            "read/scan",
            "super::super::commands::ls::f()",
            "commands::ls::f",
        ),
        ("commands/cat", "use super::{ Args, ls, };", "commands::ls"),
        (
            "output/units",
            "use crate::options::values;",
            "options::values",
        ),
    ] {
        assert_eq!(violations(module, code, &["cat", "ls"]), [expected]);
    }
}
