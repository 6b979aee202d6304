//! The static files of a component, in its custom section `oprc:assets`. As a part of the
//! component, they are distributed, rolled back and backed up with its code.
//!
//! The section is the last one. It has one line of JSON that lists the files, and then their
//! contents in that order, each with a compressed copy if that is much smaller.
//! `docs/reference/components.md` has the format.

use std::collections::HashMap;
use std::ops::Range;

use oprc_primitives::compression::{Codec, Flush, Format};
use oprc_types::error::Problem;
use oprc_types::id::Digest;
use oprc_types::limits::KIB;
use serde::{Deserialize, Serialize};
use wasmparser::BinaryReader;

use crate::error::invalid;

const SECTION: &str = "oprc:assets";
const CUSTOM_SECTION_ID: u8 = 0;
/// The magic number and the version, before the first section.
const PREAMBLE_BYTES: usize = 8;
/// A smaller file fits into one packet anyway.
const COMPRESSED_BYTES_MIN: usize = KIB;
const SAMPLE_BYTES: usize = 32 * KIB;

/// A file to add to a component.
#[derive(Debug)]
pub struct AssetFile {
    /// The value of `http.assets` in the manifest. The classes of a component can differ in it.
    pub folder: String,
    /// Relative to the folder, with `/` between its names.
    pub path: String,
    pub content: Vec<u8>,
}

/// An item of the list at the beginning of the section.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedFile {
    folder: String,
    path: String,
    bytes: usize,
    /// The size of the same content in gzip, which follows it; 0 if there is none.
    #[serde(default)]
    gzip_bytes: usize,
}

/// A file in a component.
#[derive(Debug, Clone)]
pub struct Asset {
    /// Where its content is in the component.
    pub position: Range<u64>,
    /// Where the same content is in gzip, if that is much smaller.
    pub gzip_position: Option<Range<u64>>,
    /// The digest of its content.
    pub digest: Digest,
}

/// The files of a component, by folder and path. Their contents stay on disk.
#[derive(Debug, Default)]
pub struct Assets(HashMap<String, HashMap<String, Asset>>);

impl Assets {
    /// Finds the files of a component. One without the section has none.
    ///
    /// # Errors
    /// `invalid-component` if the section is malformed, or has more than `files_max` files.
    pub(crate) fn parse(component: &[u8], files_max: usize) -> Result<Self, Problem> {
        let mut assets = Self::default();
        let Some((_, section)) = split(component) else {
            return Ok(assets);
        };
        let malformed = |why: &str| invalid(format!("the section {SECTION} is invalid: {why}"));

        let mut parts = section.splitn(2, |byte| *byte == b'\n');
        let files: Vec<ListedFile> = serde_json::from_slice(parts.next().unwrap_or_default())
            .map_err(|_| malformed("its first line is not a list of files"))?;
        if files.len() > files_max {
            return Err(malformed(&format!("it has over {files_max} files")));
        }

        let mut contents = parts.next().unwrap_or_default();
        for file in files {
            let mut take = |bytes: usize| {
                let start = (component.len() - contents.len()) as u64;
                let content = contents.split_off(..bytes);
                let content = content.ok_or_else(|| malformed("it is shorter than its files"))?;
                Ok::<_, Problem>((start..start + bytes as u64, content))
            };
            let (position, content) = take(file.bytes)?;
            let (gzip_position, _) = take(file.gzip_bytes)?;
            let asset = Asset {
                position,
                gzip_position: Some(gzip_position).filter(|position| !position.is_empty()),
                digest: Digest::of(content),
            };
            let folder = assets.0.entry(file.folder).or_default();
            folder.insert(file.path, asset);
        }
        if !contents.is_empty() {
            return Err(malformed("it is longer than its files"));
        }
        Ok(assets)
    }

    /// Returns whether there are files of this folder.
    pub fn has_folder(&self, folder: &str) -> bool {
        self.0.contains_key(folder)
    }

    /// Returns the file with exactly this path.
    pub fn get(&self, folder: &str, path: &str) -> Option<&Asset> {
        self.0.get(folder)?.get(path)
    }
}

/// Returns the component with these files, in place of those that it had.
pub fn with_assets(component: &[u8], files: &[AssetFile]) -> Vec<u8> {
    let compressed: Vec<_> = files.iter().map(|file| gzip(&file.content)).collect();
    let listed = |(file, gzip): (&AssetFile, &Vec<u8>)| ListedFile {
        folder: file.folder.clone(),
        path: file.path.clone(),
        bytes: file.content.len(),
        gzip_bytes: gzip.len(),
    };
    let list: Vec<_> = files.iter().zip(&compressed).map(listed).collect();

    let mut section = Vec::new();
    append_with_length(&mut section, SECTION.as_bytes());
    section.extend_from_slice(serde_json::json!(list).to_string().as_bytes());
    section.push(b'\n');
    for (file, gzip) in files.iter().zip(&compressed) {
        section.extend_from_slice(&file.content);
        section.extend_from_slice(gzip);
    }

    let mut whole = without_assets(component).to_vec();
    whole.push(CUSTOM_SECTION_ID);
    append_with_length(&mut whole, &section);
    whole
}

/// Returns `content` in gzip; nothing unless that saves a tenth. Its beginning is tried first, so
/// that pictures and videos take no time.
fn gzip(content: &[u8]) -> Vec<u8> {
    let compress = |data: &[u8]| {
        let mut codec = Codec::compressor(Format::Gzip, None).ok()?;
        codec
            .push(data, Flush::Finish, data.len() / 10 * 9, &|| false)
            .ok()
    };
    let is_promising = match content.len() {
        ..COMPRESSED_BYTES_MIN => false,
        bytes => bytes <= SAMPLE_BYTES || compress(&content[..SAMPLE_BYTES]).is_some(),
    };
    is_promising
        .then(|| compress(content))
        .flatten()
        .unwrap_or_default()
}

/// Appends `bytes` after their number in LEB128, as WebAssembly encodes names and sections.
fn append_with_length(output: &mut Vec<u8>, bytes: &[u8]) {
    let mut length = bytes.len();
    while length >= 0x80 {
        output.push(length as u8 | 0x80);
        length >>= 7;
    }
    output.push(length as u8);
    output.extend_from_slice(bytes);
}

/// Returns the component as it was built.
pub fn without_assets(component: &[u8]) -> &[u8] {
    split(component).map_or(component, |(code, _)| code)
}

/// Returns what precedes the section, and its content. `None` if the component does not end with
/// it.
fn split(component: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut reader = BinaryReader::new(component, 0);
    reader.read_bytes(PREAMBLE_BYTES).ok()?;
    loop {
        let before = &component[..reader.current_position()];
        let id = reader.read_u8().ok()?;
        let mut section = reader.read_reader().ok()?;
        if reader.eof() {
            let is_assets = id == CUSTOM_SECTION_ID && section.read_string().ok()? == SECTION;
            let content = section.read_bytes(section.bytes_remaining()).ok()?;
            return is_assets.then_some((before, content));
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn file(folder: &str, path: &str, content: &str) -> AssetFile {
        AssetFile {
            folder: folder.into(),
            path: path.into(),
            content: content.into(),
        }
    }

    #[test]
    fn files_are_found_in_a_valid_component_and_replace_earlier_ones() {
        let code = wat::parse_str("(component (core module))").unwrap();
        let files = [
            file("a", "index.html", &"line\n".repeat(100)),
            file("a", "new\nline", ""),
            file("b", "index.html", "other"),
        ];
        let earlier = with_assets(&code, &[file("old", "x", "y")]);
        let component = with_assets(&earlier, &files);
        wasmparser::validate(&component).unwrap();
        assert_eq!(without_assets(&component), code);

        let assets = Assets::parse(&component, usize::MAX).unwrap();
        assert!(!assets.has_folder("old"));
        for file in files {
            let at = &assets.get(&file.folder, &file.path).unwrap().position;
            assert_eq!(component[at.start as usize..at.end as usize], file.content);
        }
    }

    #[test]
    fn malformed_section_is_rejected() {
        let list = r#"[{"folder": "a", "path": "b", "bytes": 2}]"#;
        for (section, reason) in [
            ("{}\n".to_owned(), "not a list"),
            (format!("{list}\nx"), "shorter"),
            (format!("{list}\nxyz"), "longer"),
        ] {
            let text = format!("(component (@custom {SECTION:?} {section:?}))");
            let problem = Assets::parse(&wat::parse_str(text).unwrap(), usize::MAX).unwrap_err();
            assert!(problem.detail.contains(reason), "{problem}");
        }
    }
}
