//! Components that are expensive to compile. They export the function `run`, which does nothing
//! useful.

use bytes::Bytes;

/// Functions of [`large`] in one MiB.
const FUNCTIONS_PER_MIB: u32 = 1_455;

/// The code of a component: equal functions, each with a nest of loops around a chain of additions.
struct Code {
    loops: u32,
    locals: u32,
    functions: u32,
}

/// A component of 20 KB that keeps a compiler busy for hours: 1,900 locals are live in 200 nested
/// loops. Each `variant` is another component.
pub fn endless(variant: u32) -> Bytes {
    component(&Code {
        loops: 200,
        locals: 1_900 + variant,
        functions: 1,
    })
}

/// A component of `mib` MiB with ordinary functions.
pub fn large(mib: u32) -> Bytes {
    component(&Code {
        loops: 2,
        locals: 100,
        functions: mib * FUNCTIONS_PER_MIB,
    })
}

/// Encodes a component with one core module (see `Binary.md` of the component model).
fn component(code: &Code) -> Bytes {
    let run = name("run");
    let bytes = join(&[
        b"\0asm\x0d\0\x01\0",
        &section(1, &module(code)),
        // an instance of the module
        &section(2, &[1, 0, 0, 0]),
        // the type of a function without parameters and results
        &section(7, &[1, 0x40, 0, 1, 0]),
        // the module's function, lifted to this type, and exported
        &section(6, &join(&[&[1, 0, 0, 1, 0], &run])),
        &section(8, &[1, 0, 0, 0, 0, 0]),
        &section(11, &join(&[&[1, 0], &run, &[1, 0, 0]])),
    ]);
    bytes.into()
}

/// Encodes a core module that exports its first function.
fn module(code: &Code) -> Vec<u8> {
    let function = function(code);
    let functions =
        join(&[&number(function.len() as u32), &function]).repeat(code.functions as usize);
    let count = number(code.functions);
    join(&[
        b"\0asm\x01\0\0\0",
        &section(1, &[1, 0x60, 0, 0]),
        &section(3, &join(&[&count, &vec![0; code.functions as usize]])),
        &section(7, &join(&[&[1], &name("run"), &[0, 0]])),
        &section(10, &join(&[&count, &functions])),
    ])
}

/// Encodes `loop { loop { x0 += x1; x1 += x2; ... if x0 != 0 { continue } } if x0 != 0 { continue }
/// }`.
fn function(code: &Code) -> Vec<u8> {
    const LOOP: [u8; 2] = [0x03, 0x40];
    const CONTINUE_IF_FIRST: [u8; 4] = [0x20, 0, 0x0d, 0];
    const GET: u8 = 0x20;
    const ADD_AND_SET: [u8; 2] = [0x6a, 0x21];
    const END: u8 = 0x0b;
    let mut bytes = join(&[
        &[1],
        &number(code.locals),
        &[0x7f],
        &LOOP.repeat(code.loops as usize),
    ]);
    for local in 0..code.locals {
        let next = number((local + 1) % code.locals);
        let local = number(local);
        bytes.extend(join(&[&[GET], &local, &[GET], &next, &ADD_AND_SET, &local]));
    }
    bytes.extend(join(&[&CONTINUE_IF_FIRST, &[END]]).repeat(code.loops as usize));
    bytes.push(END);
    bytes
}

fn section(id: u8, content: &[u8]) -> Vec<u8> {
    join(&[&[id], &number(content.len() as u32), content])
}

fn name(text: &str) -> Vec<u8> {
    join(&[&number(text.len() as u32), text.as_bytes()])
}

/// Encodes a number as LEB128.
fn number(mut value: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
    bytes
}

fn join(parts: &[&[u8]]) -> Vec<u8> {
    parts.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_as_promised() {
        assert_eq!(endless(0).len(), 20_111);
        assert_ne!(endless(0), endless(1));
        let kib = large(3).len() / 1024;
        assert!((3_000..3_100).contains(&kib), "{kib}");
    }
}
