//! File ownership for generated files. Root usually writes the files next to the configuration, but the service's user
//! must be able to read them.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use nix::unistd::geteuid;

/// If running as root, gives the file the owner and group of its directory.
pub(crate) fn chown_to_directory_owner(file: &File, path: &Path) -> std::io::Result<()> {
    if !geteuid().is_root() {
        return Ok(());
    }
    let dir = fs::metadata(parent_directory(path))?;
    fchown(file, Some(dir.uid()), Some(dir.gid()))
}

/// Returns a warning with the `chown` command to run, if the owner of the file's directory cannot read the
/// file.
pub(crate) fn unreadable_warning(path: &Path) -> Option<String> {
    let dir = parent_directory(path);
    let (file, owner) = (fs::metadata(path).ok()?, fs::metadata(dir).ok()?);
    let mode = file.permissions().mode();
    let may_read = match () {
        () if owner.uid() == 0 || file.uid() == owner.uid() => true,
        () if file.gid() == owner.gid() => mode & 0o040 != 0,
        () => mode & 0o004 != 0,
    };
    (!may_read).then(|| {
        let (file, dir) = (path.display(), dir.display());
        format!(
            "the owner of {dir} cannot read {file}, so a service that runs as that user cannot start; \
             run: chown --reference={dir} {file}"
        )
    })
}

fn parent_directory(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}
