//! The list of commands in `klog --help`, grouped by task. clap itself prints a single list.
//!
//! Scripts read the list as clap prints it: it starts at `Commands:`, ends at a blank line, and only the names are indented
//! by two spaces. The title of a group is therefore indented like the rest of a long description.

use clap::{Command, CommandFactory};

use crate::commands::{Args, TASKS};

const COLUMNS: usize = 100;

/// The definition of the command line, with the grouped list in its help.
pub(crate) fn command() -> Command {
    let mut all = Args::command();
    all.build();
    let position = |command: &Command| {
        let mut tasks = TASKS.iter().enumerate();
        let found = tasks.find_map(|(task, (_, names))| {
            Some((
                task,
                names.iter().position(|name| *name == command.get_name())?,
            ))
        });
        found.unwrap_or((TASKS.len() - 1, usize::MAX))
    };
    let mut commands: Vec<_> = all.get_subcommands().collect();
    commands.sort_by_key(|command| position(command));
    let width = commands
        .iter()
        .map(|command| command.get_name().len())
        .max()
        .unwrap_or(0);
    let header = all.get_styles().get_header();
    let mut list = vec![format!("{header}Commands:{header:#}")];
    let indent = " ".repeat(width + 3);
    for group in commands.chunk_by(|a, b| position(a).0 == position(b).0) {
        let title = TASKS[position(group[0]).0].0;
        list.push(format!("{indent} {header}== {title} =={header:#}"));
        for command in group {
            let about = command
                .get_about()
                .map(ToString::to_string)
                .unwrap_or_default();
            let mut line = format!("  {:width$} ", command.get_name());
            for word in about.split(' ') {
                if line.len() + word.len() >= COLUMNS {
                    list.push(std::mem::replace(&mut line, indent.clone()));
                }
                line.extend([" ", word]);
            }
            list.push(line);
        }
    }
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{}\n\n{header}Options:{header:#}\n{{options}}{{after-help}}",
        list.join("\n")
    );
    Args::command().help_template(template)
}
