//! `klog report`: what `klog stat` tells, as one page of HTML that needs nothing else to be read.
//!
//! Numbers are gathered log by log ([`gather`]), plots are functions from data to text ([`charts`], [`plot`], [`scale`]), the
//! page puts them together ([`page`]).

mod charts;
mod clients;
mod details;
mod gather;
mod html;
mod output;
mod page;
mod plot;
mod scale;
mod sections;

use std::process::ExitCode;

use klog::io::{Clock, SystemClock};
use klog::types::TimestampMs;

use crate::args::ReportArgs;
use crate::{Failure, config_args, memory, progress, select, tell};
use clients::Clients;
use gather::Gathered;
use output::Target;
use page::Content;

/// Writes the page.
pub(crate) fn report(args: &ReportArgs) -> std::result::Result<ExitCode, Failure> {
    let dir = &args.dir.dir;
    let fs = memory::files();
    let target = Target::of(&*fs, &args.dir.dirs(), &args.output)?;
    let selection = select::logs(args.dir.dirs(), args.name.as_slice())?;
    let config = config_args::resolve_for_stat(&args.dir, selection.only.first())?;
    let now = args.now_ms.map_or_else(|| SystemClock.now(), TimestampMs);
    let (content, findings) = progress::show("reading", || -> klog::Result<_> {
        let (mut gathered, mut clients) = (Gathered::default(), Clients::default());
        let findings = selection.stat(&fs, &config, now, &mut |log, stat| {
            clients.add(log);
            gathered.add(stat);
        })?;
        clients.read_internal_topics(&selection, &config)?;
        let disk = args
            .name
            .is_none()
            .then(|| selection.disk_use(&*fs))
            .transpose()?;
        let verdict = args.verify.then(|| selection.verify(&*fs)).transpose()?;
        let content = Content {
            dir: dir.display().to_string(),
            only: args.name.as_ref().map(|name| name.text.clone()),
            clients,
            now,
            gathered,
            disk,
            verdict,
        };
        Ok((content, findings))
    })?;
    target.write(&page::render(&content, &findings))?;
    config_args::warn(&findings);
    Ok(tell(&findings))
}
