//! One line of the list, and its text: `CLUSTER-VERSION KIND NAME = SHAPE`.

use std::fmt;

/// Begins the shape of a key or argument that must be given.
pub(super) const REQUIRED: &str = "required ";

/// What a line describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A case of `Feature`.
    Feature,
    /// A kind of key or entry, or another constant that is stored or sent.
    Constant,
    /// A field or case of a protobuf message.
    Proto,
    /// A type or function of an interface, or an item of a world.
    Wit,
    /// A member of the JSON in a component's custom sections.
    Declaration,
    /// A member of the JSON in a backup or archive.
    Backup,
    /// A member of a line of an export.
    Export,
    /// A key of `oprc.toml`.
    Manifest,
    /// A command, flag, variable or tuning key.
    Setting,
}

impl Kind {
    const ALL: [Self; 9] = [
        Self::Feature,
        Self::Constant,
        Self::Proto,
        Self::Wit,
        Self::Declaration,
        Self::Backup,
        Self::Export,
        Self::Manifest,
        Self::Setting,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Feature => "feature",
            Self::Constant => "constant",
            Self::Proto => "proto",
            Self::Wit => "wit",
            Self::Declaration => "declaration",
            Self::Backup => "backup",
            Self::Export => "export",
            Self::Manifest => "manifest",
            Self::Setting => "setting",
        }
    }

    /// Whether the names of such lines exist only in Rust, so that they can change.
    pub(super) const fn has_rust_names(self) -> bool {
        matches!(self, Self::Feature | Self::Constant | Self::Proto)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) kind: Kind,
    /// Unique within its kind.
    pub(super) name: String,
    /// All that must stay as it is.
    pub(super) shape: String,
    /// The first cluster version that has it. Only a line of a list knows it.
    pub(super) version: Option<u32>,
    /// What the source says about its age: the names of the features in its comment, or the version
    /// of WIT's `@since`.
    pub(super) gates: Vec<String>,
}

impl Line {
    pub(super) fn new(kind: Kind, name: String, shape: String, gates: Vec<String>) -> Self {
        Self {
            kind,
            name,
            shape,
            version: None,
            gates,
        }
    }

    pub(super) fn key(&self) -> (Kind, &str) {
        (self.kind, &self.name)
    }

    /// The name of the message, table, interface or command that it belongs to.
    pub(super) fn owner(&self) -> &str {
        let split = self.name.rsplit_once(['.', ' ']);
        split.map_or(&self.name, |(owner, _)| owner)
    }

    fn parse(text: &str) -> Option<Self> {
        let (version, rest) = text.split_once(' ')?;
        let (kind, rest) = rest.split_once(' ')?;
        let (name, shape) = rest.split_once(" = ")?;
        let kind = Kind::ALL.into_iter().find(|it| it.as_str() == kind)?;
        Some(Self {
            version: Some(version.parse().ok()?),
            ..Self::new(kind, name.to_owned(), shape.to_owned(), Vec::new())
        })
    }
}

/// The text after the version.
impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} = {}", self.kind.as_str(), self.name, self.shape)
    }
}

/// The lines of a file that are neither empty nor comments.
pub(super) fn rows(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

pub(super) fn parse_all(list: &str) -> Vec<Line> {
    let parse = |row| Line::parse(row).unwrap_or_else(|| panic!("not a line of the list: {row}"));
    rows(list).map(parse).collect()
}

/// Applies the rows `OLD NEW` of `renames` in their order. The new name of a type also replaces the
/// old one in its members, and in the shapes that refer to it.
pub(super) fn renamed(mut lines: Vec<Line>, renames: &str) -> Vec<Line> {
    for row in rows(renames) {
        let names = row.split_once(' ');
        let (old, new) = names.unwrap_or_else(|| panic!("a rename is `OLD NEW`, not {row}"));
        let rename = |name: &str| match name.strip_prefix(old) {
            Some(rest) if rest.is_empty() || rest.starts_with('.') => format!("{new}{rest}"),
            _ => name.to_owned(),
        };

        for line in lines.iter_mut().filter(|line| line.kind.has_rust_names()) {
            let words: Vec<_> = line.shape.split(' ').map(rename).collect();
            line.shape = words.join(" ");
            line.name = rename(&line.name);
        }
    }
    lines
}

/// The texts of lines, for the tests of the readers.
pub(super) fn texts(lines: &[Line]) -> Vec<String> {
    let text = |line: &Line| match line.gates.as_slice() {
        [] => line.to_string(),
        gates => format!("{line} if {}", gates.join(" ")),
    };
    lines.iter().map(text).collect()
}
