//! Text tables for the terminal.

use std::fmt::Write;

use crate::escape;

/// Writes rows with each column as wide as its widest cell. Escapes control characters.
pub fn align<const COLUMNS: usize>(text: &mut String, rows: &[[String; COLUMNS]]) {
    let rows: Vec<_> =
        rows.iter().map(|row| row.each_ref().map(|cell| escape::line(cell))).collect();
    let width = |column: usize| {
        rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..COLUMNS).map(width).collect();
    for row in rows {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        // Writing to a string cannot fail.
        writeln!(text, "{}", cells.join("  ").trim_end()).ok();
    }
}
