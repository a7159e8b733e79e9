//! Writes the image as one tar file: an OCI layout plus Docker's `manifest.json`, so that all container tools
//! can load it.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tar::{Builder, Header};

/// The name and the creation time of an image.
#[derive(Debug)]
pub(crate) struct ImageMetadata<'a> {
    /// The image name with its tag, as used in a pod specification.
    pub name: &'a str,
    /// The creation time, in Unix seconds.
    pub time: u64,
    /// The creation time, in RFC 3339 format.
    pub created: &'a str,
}

/// Writes the image to `to`.
pub(super) fn write(to: &Path, about: &ImageMetadata<'_>, layer: &[u8]) -> std::io::Result<()> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::best());
    packed.write_all(layer)?;
    let packed = packed.finish()?;
    let config = configuration(about, &digest_of(layer)).to_string().into_bytes();
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": descriptor("application/vnd.oci.image.config.v1+json", &config),
        "layers": [descriptor("application/vnd.oci.image.layer.v1.tar+gzip", &packed)],
    });
    let manifest = manifest.to_string().into_bytes();
    let mut entry = descriptor("application/vnd.oci.image.manifest.v1+json", &manifest);
    entry["annotations"] = json!({
        "io.containerd.image.name": fully_qualified_name(about.name),
        "org.opencontainers.image.ref.name": about.name.rsplit(':').next(),
    });
    let index = json!({ "schemaVersion": 2, "manifests": [entry] });
    let docker =
        json!([{ "Config": blob_path(&config), "RepoTags": [about.name], "Layers": [blob_path(&packed)] }]);
    let mut archive = Builder::new(File::create(to)?);
    let mut add = |path: &str, octets: &[u8]| {
        let mut header = Header::new_ustar();
        header.set_mode(0o644);
        header.set_mtime(about.time);
        header.set_size(octets.len() as u64);
        archive.append_data(&mut header, path, octets)
    };
    for octets in [&config, &manifest, &packed] {
        add(&blob_path(octets), octets)?;
    }
    add("index.json", index.to_string().as_bytes())?;
    add("manifest.json", docker.to_string().as_bytes())?;
    add("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#)?;
    archive.into_inner()?.sync_all()
}

/// Expands a short image name with the registry and namespace under which Kubernetes looks it up.
fn fully_qualified_name(name: &str) -> String {
    match name.split_once('/') {
        None => format!("docker.io/library/{name}"),
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => name.to_owned(),
        Some(_) => format!("docker.io/{name}"),
    }
}

fn configuration(about: &ImageMetadata<'_>, layer: &str) -> Value {
    json!({
        "architecture": match std::env::consts::ARCH { "x86_64" => "amd64", "aarch64" => "arm64", other => other },
        "os": "linux",
        "created": about.created,
        "config": {
            "User": format!("{0}:{0}", super::layer::USER),
            "Entrypoint": ["/usr/bin/holdfast"],
            "Cmd": ["run"],
            "Env": ["PATH=/usr/bin"],
            "Labels": {
                "org.opencontainers.image.title": "Holdfast",
                "org.opencontainers.image.version": env!("CARGO_PKG_VERSION"),
                // GPL is the licence of BIRD, and LGPL that of the C library.
                "org.opencontainers.image.licenses": "Apache-2.0 AND GPL-2.0-or-later AND LGPL-2.1-or-later",
                "org.opencontainers.image.created": about.created,
            },
        },
        "rootfs": { "type": "layers", "diff_ids": [layer] },
        "history": [{ "created": about.created, "created_by": "cargo build-image" }],
    })
}

fn descriptor(kind: &str, octets: &[u8]) -> Value {
    json!({ "mediaType": kind, "digest": digest_of(octets), "size": octets.len() })
}

fn digest_of(octets: &[u8]) -> String {
    format!("sha256:{}", hex::encode(digest(&SHA256, octets)))
}

fn blob_path(octets: &[u8]) -> String {
    format!("blobs/{}", digest_of(octets).replace(':', "/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_expand_to_docker_hub_names() {
        for (name, whole) in [
            ("holdfast:1", "docker.io/library/holdfast:1"),
            ("isp/holdfast:1", "docker.io/isp/holdfast:1"),
            ("registry.isp.example/holdfast:1", "registry.isp.example/holdfast:1"),
            ("localhost:5000/holdfast:1", "localhost:5000/holdfast:1"),
            ("localhost/holdfast:1", "localhost/holdfast:1"),
        ] {
            assert_eq!(fully_qualified_name(name), whole);
        }
    }
}
