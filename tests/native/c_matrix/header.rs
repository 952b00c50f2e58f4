//! The functions of klog.h, with their parameters and comments.

use crate::native::ROOT;

/// A function of the header.
pub(super) struct Function {
    pub(super) name: String,
    pub(super) comment: String,
    pub(super) parameters: Vec<Parameter>,
}

#[derive(Clone)]
pub(super) struct Parameter {
    /// As it is declared, without the name.
    pub(super) of: String,
    pub(super) name: String,
}

pub(super) const HANDLES: &[&str] = &[
    "klog_config",
    "klog_manager",
    "klog_log",
    "klog_appender",
    "klog_cursor",
    "klog_topic_cursor",
    "klog_view",
    "klog_table",
    "klog_table_cursor",
    "klog_cancel",
    "klog_waiter",
    "klog_write_batch",
    "klog_events",
    "klog_job",
    "klog_store",
    "klog_subscription",
    "klog_txn",
];

/// Structs that grow, which have a size field.
pub(super) fn growable(of: &str) -> Option<&str> {
    let name = of.trim_start_matches("const ").strip_suffix(" *")?;
    let fixed = [
        "klog_record",
        "klog_header",
        "klog_aborted_txn",
        "klog_segment",
        "klog_record_error",
        "klog_append_item",
        "klog_packed_item",
        "klog_ready",
        "klog_call",
        "klog_position",
        "klog_delivery",
        "klog_message",
    ];
    (name.starts_with("klog_")
        && !HANDLES.contains(&name)
        && !fixed.contains(&name)
        && name != "klog_status")
        .then_some(name)
}

impl Parameter {
    pub(super) fn is_pointer(&self) -> bool {
        self.of.ends_with('*')
    }

    pub(super) fn is_handle(&self) -> bool {
        HANDLES.contains(&self.of.as_str())
    }

    pub(super) fn is_input(&self) -> bool {
        self.of.starts_with("const ")
    }
}

/// Whether C code names a function of the store.
pub(super) fn uses_store(code: &str) -> bool {
    ["klog_store_", "klog_subscription_", "klog_txn_"]
        .iter()
        .any(|prefix| code.contains(prefix))
}

impl Function {
    pub(super) fn is_close(&self) -> bool {
        self.name.ends_with("_close")
    }

    /// Whether it is a handle that may be null: what a call is limited to, or can be ended by.
    pub(super) fn takes_null(&self, handle: &Parameter) -> bool {
        self.parameters.len() > 2 && ["only", "cancel"].contains(&handle.name.as_str())
    }

    pub(super) fn handles(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|p| p.is_handle())
    }

    /// Whether the comment says that this pointer may be null; `None` if it says nothing.
    pub(super) fn is_nullable(&self, parameter: &Parameter) -> Option<bool> {
        let names = [
            parameter.name.as_str(),
            parameter.name.trim_end_matches("_name"),
        ];
        let (_, contract) = self.comment.split_once("Thread class")?;
        contract
            .split([';', '.'])
            .filter(|clause| {
                clause
                    .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                    .any(|word| names.contains(&word))
            })
            .find_map(|clause| {
                let may = clause.contains("nullable")
                    || clause.contains("may be null") && !clause.contains("with cap 0");
                let must = clause.contains("required") || clause.contains("with cap 0");
                (may || must).then_some(!must)
            })
    }
}

pub(super) fn functions() -> Vec<Function> {
    let read = |name| std::fs::read_to_string(format!("{ROOT}/include/{name}")).unwrap();
    let header = read("klog.h") + &read("klog_store.h");
    let mut found = Vec::new();
    for piece in header.split("/**\n").skip(1) {
        let Some((comment, code)) = piece.split_once("*/") else {
            continue;
        };
        let declaration = code.trim_start().trim_start_matches("KLOG_NODISCARD\n");
        let Some((head, rest)) = declaration.split_once('(') else {
            continue;
        };
        let words: Vec<&str> = head.split_whitespace().collect();
        let ["klog_status", name] = words[..] else {
            continue;
        };
        let (parameters, _) = rest.split_once(");").unwrap();
        found.push(Function {
            name: name.to_owned(),
            comment: comment.replace("\n *", ""),
            parameters: parameters.split(',').map(parameter).collect(),
        });
    }
    assert!(found.len() >= 78, "{}", found.len());
    found
}

fn parameter(text: &str) -> Parameter {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let at = text.rfind([' ', '*']).unwrap() + 1;
    Parameter {
        of: text[..at].trim().to_owned(),
        name: text[at..].to_owned(),
    }
}
