//! Cryptography, compression and collation for guests.
