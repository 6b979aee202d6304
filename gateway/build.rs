//! Generates Rust code for the messages and services in `proto/`. It compiles the files with
//! protox, a library, so that the build does not need protoc. It also writes their descriptors,
//! which the gateway serves by reflection.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

/// The files in `proto/oprc/v1`.
const FILES: [&str; 4] = ["call", "event", "invocation", "object"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    // see .cargo/config.toml
    println!("cargo::rerun-if-env-changed=OPRC_CHECKOUT");
    let files = FILES.map(|name| format!("oprc/v1/{name}.proto"));
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler
        .include_imports(true)
        .include_source_info(true)
        .open_files(&files)?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(
        out.join("oprc.v1.bin"),
        compiler.encode_file_descriptor_set(),
    )?;
    tonic_prost_build::configure()
        .build_client(false)
        .bytes(".")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
