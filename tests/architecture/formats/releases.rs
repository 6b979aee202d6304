//! The releases in `formats/releases.txt`, and the features in the source.

use syn::visit::{self, Visit};
use syn::{Arm, Expr, ItemImpl, Pat};

use super::line::{Kind, Line, rows, texts};
use super::rust_source::{SourceFile, text_of};

/// The file with `Feature::since`.
const FEATURES_FILE: &str = "crates/types/src/version.rs";

/// A row `VERSION CLUSTER-VERSION COMMIT`.
pub(super) struct Release {
    pub(super) cluster_version: u32,
}

impl Release {
    pub(super) fn parse_all(text: &str) -> Vec<Self> {
        let parse = |row| Self::parse(row).unwrap_or_else(|| panic!("not a release: {row}"));
        rows(text).map(parse).collect()
    }

    fn parse(row: &str) -> Option<Self> {
        let [_, cluster_version, commit] = row.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let is_commit = commit.len() >= 40 && commit.chars().all(|c| c.is_ascii_hexdigit());
        let cluster_version = cluster_version.parse().ok().filter(|_| is_commit)?;
        Some(Self { cluster_version })
    }
}

/// A line for each feature, from the arms `Self::NAME => ClusterVersion(NUMBER)`.
pub(super) fn feature_lines(files: &[SourceFile]) -> Vec<Line> {
    let file = files.iter().find(|file| file.path == FEATURES_FILE);
    let mut features = Features(Vec::new());
    features.visit_file(&file.expect("the table of features has moved").syntax);
    features.0
}

struct Features(Vec<Line>);

impl<'ast> Visit<'ast> for Features {
    fn visit_item_impl(&mut self, item: &'ast ItemImpl) {
        if text_of(&item.self_ty) == "Feature" {
            visit::visit_item_impl(self, item);
        }
    }

    fn visit_arm(&mut self, arm: &'ast Arm) {
        let Expr::Call(version) = &*arm.body else {
            return;
        };
        let cases = match &arm.pat {
            Pat::Or(several) => several.cases.iter().collect(),
            one => vec![one],
        };

        for case in cases {
            let name = text_of(case).replace("Self::", "");
            let line = Line::new(
                Kind::Feature,
                name.clone(),
                text_of(&version.args),
                vec![name],
            );
            self.0.push(line);
        }
    }
}

#[test]
fn features_are_read_with_their_versions() {
    let source = "impl Feature { fn since(self) -> ClusterVersion { match self {
        Self::A | Self::B => ClusterVersion(32),
        Self::C => ClusterVersion(33),
    } } }";
    assert_eq!(
        texts(&feature_lines(&[SourceFile::parse(FEATURES_FILE, source)])),
        [
            "feature A = 32 if A",
            "feature B = 32 if B",
            "feature C = 33 if C"
        ]
    );
}

#[test]
fn release_has_a_cluster_version_and_a_whole_commit() {
    let commit = "0123456789".repeat(4);
    let release = Release::parse(&format!("0.1.0 31 {commit}"));
    assert_eq!(release.unwrap().cluster_version, 31);
    assert!(Release::parse("0.1.0 31 0123456").is_none());
}
