//! Tables of text.

use std::io::Write;

use console::{Alignment, measure_text_width, pad_str};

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

/// Fits a table into a terminal's `width`. It leaves out the columns that have only "-", and shortens the widest of the `shrinking` ones.
pub(crate) fn write_fitted<const N: usize>(
    out: &mut dyn Write,
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
    shrinking: &[usize],
    width: usize,
) -> std::io::Result<()> {
    const CELL_WIDTH_MIN: usize = 5;
    let lines: Vec<_> = std::iter::once(header.map(String::from))
        .chain(rows)
        .collect();
    let shown: Vec<_> = (0..N)
        .filter(|column| lines[1..].iter().any(|row| row[*column] != "-"))
        .collect();
    let mut widths = [0; N];
    for &column in &shown {
        widths[column] = lines
            .iter()
            .map(|line| measure_text_width(&line[column]))
            .max()
            .unwrap_or(0);
    }
    while widths.iter().sum::<usize>() + shown.len() > width + 1
        && let Some(&widest) = shrinking.iter().max_by_key(|column| widths[**column])
        && widths[widest] > CELL_WIDTH_MIN
    {
        widths[widest] -= 1;
    }
    for line in &lines {
        let mut cells = Vec::new();
        for &column in &shown {
            let is_long = measure_text_width(&line[column]) > widths[column];
            cells.push(pad_str(
                &line[column],
                widths[column],
                Alignment::Left,
                is_long.then_some("..."),
            ));
        }
        writeln!(out, "{}", cells.join(" ").trim_end())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_table_loses_its_empty_columns_and_the_ends_of_its_longest_cells() {
        let mut out = Vec::new();
        let rows = [["0:123456", "-", "a long value", "short"].map(String::from)];
        super::write_fitted(
            &mut out,
            ["ID", "KEY", "VALUE", "ERROR"],
            rows.into_iter(),
            &[1, 2, 3],
            24,
        )
        .unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "ID       VALUE     ERROR\n0:123456 a long... short\n"
        );
    }
}
