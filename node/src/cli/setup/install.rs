//! `holdfast install`: turns a host with the package into a member, from an archive of `holdfast setup`.
//!
//! It checks everything before it changes anything, and can be repeated.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::net::UdpSocket;
use std::path::Path;
use std::process::{Command, Stdio};

use holdfast_config::{Config, STANDARD_FILE};

use super::anycast::{self, BirdLogTarget};
use super::new_cluster::{CONFIG_FILE, config_of};
use crate::cli::{CliError, output};

/// Enough for the largest configuration file and its secrets.
const ARCHIVE_BYTES_MAX: u64 = 80 << 20;
const CONFIG_DIR: &str = "/etc/holdfast";
const BIRD_MAIN: &str = "/etc/bird/bird.conf";
const BIRD_GENERATED: &str = "/etc/bird/holdfast.conf";
/// The files from which Debian's packages create [`BIRD_MAIN`].
const BIRD_SHIPPED: [&str; 2] = ["/usr/share/bird2/bird.conf", "/usr/share/bird3/bird.conf"];

type Files = BTreeMap<String, String>;

pub(crate) fn run(archive: &Path) -> Result<(), CliError> {
    let unusable = |error| {
        CliError::Failure(format!(
            "cannot use {} as an archive of \"holdfast setup\": {error}",
            archive.display()
        ))
    };
    let files = unpack(archive).map_err(unusable)?;
    let id = files.keys().find_map(|name| name.strip_prefix("node-")?.strip_suffix(".pem"));
    let (text, id) =
        files.get(CONFIG_FILE).zip(id).ok_or_else(|| unusable(io::Error::other("it is incomplete")))?;
    let config = config_of(text, id)?;
    let refused = |text| CliError::Failure(format!("nothing was installed: {text}"));
    let main = check_host(&config, &files).and_then(|()| new_bird_main()).map_err(refused)?;
    for (name, text) in &files {
        let path = Path::new(CONFIG_DIR).join(name);
        (!path.exists()).then(|| super::init::write_new(&path, text)).transpose()?;
    }
    anycast::bird_config(
        Path::new(STANDARD_FILE),
        BirdLogTarget::Syslog,
        None,
        Some(Path::new(BIRD_GENERATED)),
    )?;
    // BIRD reads its files as its own user, and a BGP password may be added later.
    execute(&["chown", "root:bird", BIRD_GENERATED])?;
    execute(&["chmod", "0640", BIRD_GENERATED])?;
    let written = main.map(|text| fs::write(BIRD_MAIN, text)).transpose();
    written.map_err(|error| CliError::Failure(format!("cannot write {BIRD_MAIN}: {error}")))?;
    execute(&["systemctl", "--quiet", "enable", "bird", "holdfast"])?;
    execute(&["systemctl", "reload-or-restart", "bird"])?;
    execute(&["systemctl", "start", "holdfast"])?;
    output::print(format_args!(
        "{} runs as node {id}. When all members are installed, run: holdfast verify",
        config.node.name
    ))
}

fn unpack(archive: &Path) -> io::Result<Files> {
    let input: Box<dyn Read> =
        if archive == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(archive)?) };
    let mut files = Files::new();
    // The errors of the format would quote bytes of a wrong file.
    let damaged = |_| io::Error::other("it is damaged, or no tar file");
    for entry in tar::Archive::new(input.take(ARCHIVE_BYTES_MAX)).entries()? {
        let entry = entry.map_err(damaged)?;
        let (name, size) = (String::from_utf8_lossy(&entry.path_bytes()).into_owned(), entry.size());
        if !entry.header().entry_type().is_file() || name.contains('/') || name.starts_with('.') {
            return Err(io::Error::other(format!("{name:?} is not a plain file")));
        }
        let text = Some(io::read_to_string(entry)?).filter(|text| text.len() as u64 == size);
        files.insert(name, text.ok_or_else(|| io::Error::other("it is incomplete"))?);
    }
    Ok(files)
}

fn check_host(config: &Config, files: &Files) -> Result<(), String> {
    let own = config.cluster.as_ref().map(|cluster| cluster.listen.ip());
    if let Some(address) = own.filter(|address| UdpSocket::bind((*address, 0)).is_err()) {
        return Err(format!(
            "the archive is for {}, but this host does not have the address {address}",
            config.node.name
        ));
    }
    if !nix::unistd::geteuid().is_root() {
        return Err("run this command as root".to_owned());
    }
    if !Path::new("/usr/lib/holdfast").is_dir() || !Path::new(BIRD_MAIN).exists() {
        return Err("install the packages holdfast and bird2 (or bird3) first".to_owned());
    }
    let differs = |(name, text): &(&String, &String)| {
        fs::read(Path::new(CONFIG_DIR).join(name)).is_ok_and(|old| old != text.as_bytes())
    };
    if let Some((name, _)) = files.iter().find(differs) {
        return Err(format!(
            "{CONFIG_DIR}/{name} exists with other contents; to set up this host again, move its files away"
        ));
    }
    let data = &config.node.data_dir;
    let has_data =
        data.read_dir().into_iter().flatten().flatten().any(|entry| entry.file_name() != "lost+found");
    match has_data && !Path::new(STANDARD_FILE).exists() {
        true => Err(format!("{} has the data of an earlier node; move it away", data.display())),
        false => Ok(()),
    }
}

/// The new text of BIRD's main file, unless it includes the generated one already.
fn new_bird_main() -> Result<Option<String>, String> {
    let include = format!("include \"{BIRD_GENERATED}\";");
    match fs::read_to_string(BIRD_MAIN).map_err(|error| format!("cannot read {BIRD_MAIN}: {error}"))? {
        text if text.lines().any(|line| line.trim_start().starts_with(&include)) => Ok(None),
        text if BIRD_SHIPPED
            .iter()
            .any(|file| fs::read_to_string(file).is_ok_and(|shipped| shipped == text)) =>
        {
            Ok(Some(include + "\n"))
        }
        _ => Err(format!(
            "{BIRD_MAIN} has been edited; replace its device, kernel and BFD protocols by the line {include} and repeat this command"
        )),
    }
}

fn execute(words: &[&str]) -> Result<(), CliError> {
    let failed = |why: String| {
        CliError::Failure(format!(
            "\"{}\" has failed ({why}); correct that, and repeat this command",
            words.join(" ")
        ))
    };
    match Command::new(words[0]).args(&words[1..]).stdin(Stdio::null()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(failed(status.to_string())),
        Err(error) => Err(failed(error.to_string())),
    }
}
