//! Describes the kernel, the NICs and BIRD for a support bundle. It runs no program, because the container image has
//! none.
//!
//! Only listed files and fields are read. IPsec state, firewall rules, neighbours, sockets, mount options, the
//! environment and BIRD's configuration are left out, because they have keys or the addresses of subscribers.

mod bird;
mod kernel;
mod network;

pub use bird::bird;
pub use kernel::{kernel, own_process};
pub use network::{interfaces, routes};

/// Returns the content of a file of the kernel, or the error in parentheses.
fn read(path: impl AsRef<std::path::Path>) -> String {
    std::fs::read_to_string(path)
        .map_or_else(|error| format!("({})", error.kind()), |text| text.trim_end().to_owned())
}

/// Returns one line for each of the files, whose `names` are separated by spaces.
fn settings(directory: &str, names: &str) -> String {
    let line = |name| format!("{name} = {}\n", read(format!("{directory}/{name}")));
    names.split(' ').map(line).collect()
}

fn section(title: &str, text: &str) -> String {
    format!("== {title}\n{}\n\n", text.trim_end())
}
