//! Changes a component before the engine compiles it, so that the limits of the host hold for any code.
//!
//! It adds the checks of [`super::interrupt_checks`]. It also demangles and truncates the names of functions, so that a trap
//! costs the host little. And it lets imports of the last release candidate of WASI 0.3 link to the release.

use std::ops::Range;

use wasmtime::component::__internal::wasmtime_environ::wasmparser::{
    BinaryReader, BinaryReaderError, ComponentImport, FunctionBody,
};

use super::interrupt_checks::{CHECK, check_positions};
use crate::wasm::backtrace::function_name;

/// The magic number and the version at the start of a component or module.
const HEADER_BYTES: usize = 8;
/// Sections of a component.
const MODULE_SECTION: u8 = 1;
const COMPONENT_SECTION: u8 = 4;
const IMPORT_SECTION: u8 = 10;
/// Sections of a module.
const CUSTOM_SECTION: u8 = 0;
const CODE_SECTION: u8 = 10;
/// A subsection of the custom section `name`.
const FUNCTION_NAMES: u8 = 1;
/// The content of a custom section without a name and without data.
const EMPTY_CUSTOM_SECTION: [u8; 1] = [0];
/// What follows the version 0.3.0 in its last release candidate, which has the same interfaces. Spin 4.0 uses it.
const RELEASE_CANDIDATE: &str = "-rc-2026-03-15";

type ReadResult = Result<(), BinaryReaderError>;

/// A component with its changes.
pub(super) struct RewrittenComponent {
    pub(super) bytes: Vec<u8>,
    pub(super) imports_wasi_0_3: bool,
    /// The end of each change, in ascending order.
    change_ends: Vec<OffsetPair>,
}

/// The offsets of one byte before and after the changes.
struct OffsetPair {
    original: usize,
    rewritten: usize,
}

impl RewrittenComponent {
    /// Rewrites a valid component.
    ///
    /// # Errors
    /// If the component cannot be parsed.
    pub(super) fn new(component: &[u8]) -> Result<Self, BinaryReaderError> {
        let mut rewriter = Rewriter::default();
        rewriter.component(BinaryReader::new(component, 0))?;
        let mut edits = rewriter.edits;
        edits.sort_by_key(|edit| edit.range.start);
        let mut bytes = Vec::with_capacity(component.len());
        let mut change_ends = Vec::with_capacity(edits.len());
        let mut copied = 0;
        for edit in edits {
            bytes.extend_from_slice(&component[copied..edit.range.start]);
            bytes.extend(edit.bytes);
            copied = edit.range.end;
            change_ends.push(OffsetPair {
                original: copied,
                rewritten: bytes.len(),
            });
        }
        bytes.extend_from_slice(&component[copied..]);
        Ok(Self {
            bytes,
            imports_wasi_0_3: rewriter.imports_wasi_0_3,
            change_ends,
        })
    }

    /// Returns whether anything was changed.
    pub(super) fn is_changed(&self) -> bool {
        !self.change_ends.is_empty()
    }

    /// Returns the offset in the original component of the operator at `offset`. A check has that of the next operator.
    pub(super) fn original_offset(&self, offset: usize) -> usize {
        let ends = &self.change_ends;
        let next = ends.partition_point(|end| end.rewritten <= offset);
        let original = ends[..next]
            .last()
            .map_or(offset, |end| end.original + (offset - end.rewritten));
        ends.get(next)
            .map_or(original, |end| original.min(end.original))
    }
}

/// Replaces a range of the original component.
struct Edit {
    range: Range<usize>,
    bytes: Vec<u8>,
}

/// Collects the edits of a component. They do not overlap.
#[derive(Default)]
struct Rewriter {
    edits: Vec<Edit>,
    imports_wasi_0_3: bool,
}

impl Rewriter {
    fn component(&mut self, mut reader: BinaryReader<'_>) -> ReadResult {
        let is_outermost = reader.original_position() == 0;
        reader.read_bytes(HEADER_BYTES)?;
        while !reader.eof() {
            match reader.read_u8()? {
                IMPORT_SECTION if is_outermost => self.sized(&mut reader, Self::imports)?,
                MODULE_SECTION => self.sized(&mut reader, Self::module)?,
                COMPONENT_SECTION => self.sized(&mut reader, Self::component)?,
                _ => skip_sized(&mut reader)?,
            }
        }
        Ok(())
    }

    fn imports(&mut self, mut reader: BinaryReader<'_>) -> ReadResult {
        for _ in 0..reader.read_var_u32()? {
            let mut import = reader.clone();
            reader.read::<ComponentImport<'_>>()?;
            let _form = import.read_u8()?;
            let name = import.read_string()?;
            if !name.starts_with("wasi:") || !name.contains("@0.3.") {
                continue;
            }
            self.imports_wasi_0_3 = true;
            if name.ends_with(RELEASE_CANDIDATE) {
                // makes it the name of a build, which the linker ignores (Semantic Versioning 2.0.0, item 10)
                let hyphen = import.original_position() - RELEASE_CANDIDATE.len();
                self.replace(hyphen..hyphen + 1, *b"+");
            }
        }
        Ok(())
    }

    fn module(&mut self, mut reader: BinaryReader<'_>) -> ReadResult {
        reader.read_bytes(HEADER_BYTES)?;
        while !reader.eof() {
            match reader.read_u8()? {
                CODE_SECTION => self.sized(&mut reader, Self::code)?,
                CUSTOM_SECTION => self.sized(&mut reader, Self::custom_section)?,
                _ => skip_sized(&mut reader)?,
            }
        }
        Ok(())
    }

    fn code(&mut self, mut reader: BinaryReader<'_>) -> ReadResult {
        for _ in 0..reader.read_var_u32()? {
            self.sized(&mut reader, Self::function)?;
        }
        Ok(())
    }

    fn function(&mut self, reader: BinaryReader<'_>) -> ReadResult {
        for position in check_positions(&FunctionBody::new(reader))? {
            self.replace(position..position, CHECK);
        }
        Ok(())
    }

    fn custom_section(&mut self, mut reader: BinaryReader<'_>) -> ReadResult {
        let range = reader.range();
        if reader.read_string()? != "name" {
            return Ok(());
        }
        let edits_before = self.edits.len();
        if self.names(reader).is_err() {
            // A valid component can have a damaged custom section. The engine would use the names before the damage.
            self.edits.truncate(edits_before);
            self.replace(range, EMPTY_CUSTOM_SECTION);
        }
        Ok(())
    }

    fn names(&mut self, mut reader: BinaryReader<'_>) -> ReadResult {
        while !reader.eof() {
            match reader.read_u8()? {
                FUNCTION_NAMES => self.sized(&mut reader, Self::function_names)?,
                _ => skip_sized(&mut reader)?,
            }
        }
        Ok(())
    }

    fn function_names(&mut self, mut reader: BinaryReader<'_>) -> ReadResult {
        for _ in 0..reader.read_var_u32()? {
            let _index = reader.read_var_u32()?;
            let start = reader.original_position();
            let name = reader.read_unlimited_string()?;
            let kept = function_name(name);
            if kept != name {
                let mut bytes = leb128(kept.len(), 1);
                bytes.extend_from_slice(kept.as_bytes());
                self.replace(start..reader.original_position(), bytes);
            }
        }
        Ok(())
    }

    /// Reads an item that begins with its size, edits its content with `edit`, and corrects the size.
    fn sized(
        &mut self,
        reader: &mut BinaryReader<'_>,
        edit: fn(&mut Self, BinaryReader<'_>) -> ReadResult,
    ) -> ReadResult {
        let start = reader.original_position();
        let content = reader.read_reader()?;
        let range = content.range();
        let edits_before = self.edits.len();
        edit(self, content)?;
        let edits = &self.edits[edits_before..];
        if edits.is_empty() {
            return Ok(());
        }
        let added: usize = edits.iter().map(|edit| edit.bytes.len()).sum();
        let removed: usize = edits.iter().map(|edit| edit.range.len()).sum();
        let size = leb128(range.len() + added - removed, range.start - start);
        self.replace(start..range.start, size);
        Ok(())
    }

    fn replace(&mut self, range: Range<usize>, bytes: impl Into<Vec<u8>>) {
        let bytes = bytes.into();
        self.edits.push(Edit { range, bytes });
    }
}

fn skip_sized(reader: &mut BinaryReader<'_>) -> ReadResult {
    reader.read_reader().map(drop)
}

/// Encodes an unsigned number in LEB128, padded to `bytes_min`.
fn leb128(mut number: usize, bytes_min: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 || bytes.len() + 1 < bytes_min {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

#[cfg(test)]
#[path = "rewriter_tests.rs"]
mod tests;
