//! Compiles the records and commands with protox, so that no protoc is needed.

use std::path::PathBuf;
use std::{env, fs};

/// The extra row field of a build with `--cfg holdfast_next`, which imitates a future release for upgrade
/// tests.
const NEXT_FIELD: &str =
    "// Version of the table in which an owner last wrote the row.\n  uint32 written_in = 1000;\n";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    let sources =
        ["records.proto", "commands.proto", "snapshot.proto", "log.proto", "datagrams.proto", "peer.proto"];
    let mut dirs = vec![PathBuf::from("proto")];
    if env::var_os("CARGO_CFG_HOLDFAST_NEXT").is_some() {
        dirs.insert(0, next_records()?);
    }
    let files = protox::compile(sources, dirs)?;
    prost_build::Config::new()
        // Boxed to save memory: the table has many rows, and few of them belong to a site-to-site tunnel.
        .boxed(".holdfast.records.SessionRow.site")
        // These types can hold keys, which `Debug` must not print.
        .skip_debug([".holdfast.records.NcpRow", ".holdfast.records.ExtensionEntry"])
        .compile_fds(files)?;
    Ok(())
}

/// Writes a copy of `records.proto` with `NEXT_FIELD` added, and returns its directory.
fn next_records() -> Result<PathBuf, Box<dyn std::error::Error>> {
    let dir = PathBuf::from(env::var("OUT_DIR")?).join("next");
    let mut records = fs::read_to_string("proto/records.proto")?;
    for row in ["message TunnelRow {\n", "message SessionRow {\n"] {
        if !records.contains(row) {
            return Err(format!("records.proto has no {row:?}").into());
        }
        records = records.replace(row, &format!("{row}  {NEXT_FIELD}"));
    }
    fs::create_dir_all(&dir)?;
    fs::write(dir.join("records.proto"), records)?;
    Ok(dir)
}
