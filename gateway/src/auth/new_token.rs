//! Generates the secret tokens of API keys.

use oprc_types::access::Token;
use rand::TryRng as _;
use rand::rngs::{SysError, SysRng};

/// Generates a random token.
///
/// # Errors
/// The random number generator of the operating system fails.
pub fn new_token() -> Result<Token, SysError> {
    let mut secret = [0; 32];
    SysRng.try_fill_bytes(&mut secret)?;
    Ok(Token::new(SysRng.try_next_u64()?, secret))
}
