//! Finds where a function needs further checks for an interrupt.
//!
//! The engine checks at function entries, loops and bulk operations, but not at returns. A guest that returns through
//! 16,000 frames of a long function could run for an hour without a check. So long functions that call others get one before
//! each exit. Between two checks, a guest then runs at most two long functions and a stack full of short ones.
//!
//! The size of the whole function decides, and not the code after its calls: the compiler moves arithmetic past calls.

use wasmtime::component::__internal::wasmtime_environ::wasmparser::{
    BinaryReaderError, FunctionBody, Operator,
};

/// An empty `loop`. It is valid between any two operators, and the engine compiles it to a check.
pub(super) const CHECK: [u8; 3] = [0x03, 0x40, 0x0b];
/// Operators of a function that needs no further checks.
pub(super) const SHORT_FUNCTION_OPERATORS_MAX: usize = 256;
/// The engine does not check before a bulk operation on a table with up to this many elements. It counts as one operator for each.
const TABLE_OPERATORS: usize = 128;
/// What an operator counts that the engine compiles to a call into the host, such as `ref.func`.
const HOST_CALL_OPERATORS: usize = 128;

/// Returns the offsets of the operators that need a check before them, in ascending order. The function must be valid.
///
/// # Errors
/// If the function cannot be parsed.
pub(super) fn check_positions(body: &FunctionBody<'_>) -> Result<Vec<usize>, BinaryReaderError> {
    let mut exits = Vec::new();
    let mut operators = 0;
    let mut has_calls = false;
    // a branch with this label leaves the function
    let mut depth = 0;
    let mut reader = body.get_operators_reader()?;
    while !reader.eof() {
        let (operator, offset) = reader.read_with_offset()?;
        if is_exit(&operator, depth)? {
            exits.push(offset);
        }
        operators += 1;
        match operator {
            Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => depth += 1,
            Operator::End => depth = depth.saturating_sub(1),
            Operator::Call { .. } | Operator::CallIndirect { .. } => has_calls = true,
            Operator::TableCopy { .. }
            | Operator::TableFill { .. }
            | Operator::TableInit { .. } => operators += TABLE_OPERATORS - 1,
            Operator::RefFunc { .. }
            | Operator::ElemDrop { .. }
            | Operator::TableGrow { .. }
            | Operator::MemoryGrow { .. } => operators += HOST_CALL_OPERATORS - 1,
            _ => {}
        }
    }
    if !has_calls || operators <= SHORT_FUNCTION_OPERATORS_MAX {
        exits.clear();
    }
    Ok(exits)
}

/// Returns whether an operator inside `depth` blocks can return. A tail call counts, because its callee can be a built-in
/// function without a check, such as `context.get`.
fn is_exit(operator: &Operator<'_>, depth: u32) -> Result<bool, BinaryReaderError> {
    Ok(match operator {
        Operator::Return | Operator::ReturnCall { .. } | Operator::ReturnCallIndirect { .. } => {
            true
        }
        Operator::End => depth == 0,
        Operator::Br { relative_depth } | Operator::BrIf { relative_depth } => {
            *relative_depth == depth
        }
        Operator::BrTable { targets } => {
            let labels: Vec<u32> = targets.targets().collect::<Result<_, _>>()?;
            targets.default() == depth || labels.contains(&depth)
        }
        _ => false,
    })
}
