//! Tables of text.

use std::io::Write;

/// Aligns all columns but the last. It goes through the rows twice, and keeps none.
pub(crate) fn write_columns<const N: usize>(
    out: &mut dyn Write,
    header: [&str; N],
    rows: &(impl Iterator<Item = [String; N]> + Clone),
) -> std::io::Result<()> {
    let lines = || std::iter::once(header.map(String::from)).chain(rows.clone());
    // One very long name must not widen every row.
    let widths = lines().fold([0; N], |widths, line| {
        std::array::from_fn(|column| widths[column].max(line[column].chars().count()).min(80))
    });
    for line in lines() {
        for (cell, width) in line[..N - 1].iter().zip(widths) {
            write!(out, "{cell:width$} ")?;
        }
        writeln!(out, "{}", line[N - 1])?;
    }
    Ok(())
}
