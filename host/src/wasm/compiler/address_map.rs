//! Corrects the table in machine code from which backtraces get their offsets, so that these refer to the deployed file.
//!
//! The engine has no stable interface for this table. A test in `tests/hostile.rs` fails if a new version changes it.

use wasmtime::component::__internal::wasmtime_environ as environ;

use self::environ::obj::ELF_WASMTIME_ADDRMAP;
use self::environ::object::read::elf::ElfFile64;
use self::environ::object::{
    Architecture, BinaryFormat, Endianness, Object as _, ObjectSection as _, write,
};
use self::environ::{AddressMapSection, FilePos, InstructionAddressMap, iterate_address_map};
use super::rewriter::RewrittenComponent;

/// Replaces the offsets in the `code` of a rewritten component with those in the original.
///
/// The table stores distances, which checks only increase. So the new table fits into the place of the old one. If it does not
/// because names were truncated, `code` stays unchanged and this returns `None`.
pub(super) fn restore_offsets(code: &mut [u8], component: &RewrittenComponent) -> Option<()> {
    let place = find_table(code)?;
    let mut table = AddressMapSection::default();
    for (code_offset, position) in iterate_address_map(&code[place.clone()])? {
        let srcloc = position.file_offset().map_or(position, |offset| {
            FilePos::new(component.original_offset(offset as usize) as u32)
        });
        let entry = InstructionAddressMap {
            srcloc,
            code_offset,
        };
        table.push(0..0, &[entry]);
    }
    // the engine encodes a table only as a section of a file
    let mut file = write::Object::new(BinaryFormat::Elf, Architecture::X86_64, Endianness::Little);
    table.append_to(&mut file);
    let file = file.write().ok()?;
    let encoded = &file[find_table(&file)?];
    code[place]
        .get_mut(..encoded.len())?
        .copy_from_slice(encoded);
    Some(())
}

fn find_table(file: &[u8]) -> Option<std::ops::Range<usize>> {
    let file = ElfFile64::<Endianness>::parse(file).ok()?;
    let (start, bytes) = file.section_by_name(ELF_WASMTIME_ADDRMAP)?.file_range()?;
    Some(start as usize..(start + bytes) as usize)
}
