//! Compiles the records and commands with protox, so that no protoc is needed.

use std::path::PathBuf;
use std::{env, fs};

use protox::prost_reflect::prost_types::field_descriptor_proto::Label;
use protox::prost_reflect::prost_types::{DescriptorProto, FileDescriptorSet};

/// The extra row field of a build with `--cfg holdfast_next`, which imitates a future release for upgrade
/// tests.
const NEXT_FIELD: &str =
    "// Version of the table in which an owner last wrote the row.\n  uint32 written_in = 1000;\n";

/// Messages that few rows have. They are boxed, because the table has many rows.
const BOXED: &[(&str, &[&str])] = &[
    ("TunnelRow", &["v3", "original"]),
    ("TunnelNotes", &["nas"]),
    ("SessionRow", &["site", "next_lns", "coa_requests", "pseudowire", "ethernet", "nas", "original"]),
    ("PppRow", &["ipcp", "ipv6cp", "mppe"]),
    ("Grant", &["vrf", "multi_line", "quota", "unverified", "ipv6", "intercept"]),
];

/// Messages whose absence means the same as their default, and that therefore need no `Option`.
const ALWAYS_PRESENT: &[(&str, &[&str])] = &[
    ("TunnelRow", &["notes"]),
    ("SessionRow", &["grant", "marks"]),
    ("Grant", &["service", "identity"]),
    ("Route", &["network"]),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    let sources = ["commands.proto", "snapshot.proto", "log.proto", "datagrams.proto", "peer.proto"];
    let mut dirs = vec![PathBuf::from("proto")];
    if env::var_os("CARGO_CFG_HOLDFAST_NEXT").is_some() {
        dirs.insert(0, next_records()?);
    }
    let mut files = protox::compile(sources, dirs)?;
    let mut config = prost_build::Config::new();
    let records = files.file.iter_mut().filter(|file| file.package() == "holdfast.records");
    for message in records.flat_map(|file| &mut file.message_type) {
        let name = message.name().to_owned();
        for field in &mut message.field {
            let path = format!(".holdfast.records.{name}.{}", field.name());
            let is_in = |list: &[(&str, &[&str])]| {
                list.iter().any(|(message, fields)| *message == name && fields.contains(&field.name()))
            };
            if is_in(BOXED) {
                config.boxed(&path);
            } else if is_in(ALWAYS_PRESENT) {
                field.set_label(Label::Required);
            }
            if name == "Grant" {
                let is_simple = field.proto3_optional();
                let rule = if is_simple { r#"skip_serializing_if = "Option::is_none""# } else { "skip" };
                config.field_attribute(&path, format!("#[serde({rule})]"));
            }
        }
    }
    share_rows_in_commands(&mut files);
    let serde = "#[derive(serde::Serialize, serde::Deserialize)] #[serde(default)]";
    config
        .extern_path(".holdfast.records.SharedRow", "crate::SharedRow")
        .message_attribute(".holdfast.records.Grant", serde)
        // These types can hold keys, which `Debug` must not print.
        .skip_debug([".holdfast.records.MppeKeys", ".holdfast.records.Original", ".holdfast.v17.NcpRow"])
        .compile_fds(files)?;
    Ok(())
}

/// Gives the commands' session rows the type `SharedRow`, which has the same encoding.
fn share_rows_in_commands(files: &mut FileDescriptorSet) {
    for file in &mut files.file {
        if file.package() == "holdfast.commands" {
            let fields = file.message_type.iter_mut().flat_map(|message| &mut message.field);
            for field in fields.filter(|field| field.type_name() == ".holdfast.records.SessionRow") {
                field.type_name = Some(".holdfast.records.SharedRow".to_owned());
            }
        } else if file.package() == "holdfast.records" {
            let row = file.message_type.iter().find(|message| message.name() == "SessionRow").cloned();
            file.message_type
                .extend(row.map(|row| DescriptorProto { name: Some("SharedRow".into()), ..row }));
        }
    }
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
