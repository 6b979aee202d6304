//! The file formats of exports and imports.

use std::path::Path;

use clap::ValueEnum;

use crate::failure::{Failure, Result};

/// The extensions of the files of spreadsheets, which an export cannot write.
const WORKBOOKS: [&str; 5] = ["xlsx", "xlsm", "xlsb", "xls", "ods"];

/// The format of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum FileFormat {
    /// JSON Lines: one object in each line
    Jsonl,
    /// A table with commas between its cells
    Csv,
    /// A table with tabs between its cells
    Tsv,
}

impl FileFormat {
    /// The format that the extension of a file stands for.
    pub(super) fn of_path(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "jsonl" | "ndjson" | "json" => Some(Self::Jsonl),
            "csv" => Some(Self::Csv),
            "tsv" | "tab" => Some(Self::Tsv),
            _ => None,
        }
    }

    /// The format of an export to this file. Fails for the name of a workbook.
    pub(super) fn of_export(path: &Path) -> Result<Self> {
        let extension = path.extension().unwrap_or_default();
        if WORKBOOKS
            .iter()
            .any(|it| extension.eq_ignore_ascii_case(it))
        {
            return Err(Failure::Usage(format!(
                "an export cannot write a workbook; export to {}, which a spreadsheet can open",
                path.with_extension("csv").display()
            )));
        }
        Ok(Self::of_path(path).unwrap_or(Self::Jsonl))
    }

    /// The delimiter of a table; `None` for JSON.
    pub(super) fn delimiter(self) -> Option<u8> {
        match self {
            Self::Jsonl => None,
            Self::Csv => Some(b','),
            Self::Tsv => Some(b'\t'),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn export_to_a_workbook_is_refused() {
        let format = |name: &str| FileFormat::of_export(Path::new(name));
        for name in ["x.xlsx", "x.XLS", "x.ods"] {
            assert!(format(name).unwrap_err().text().contains("x.csv"));
        }
        assert_eq!(format("x.csv").unwrap(), FileFormat::Csv);
        assert_eq!(format("x").unwrap(), FileFormat::Jsonl);
    }
}
