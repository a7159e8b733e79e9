//! The inputs from which fuzzing starts, in `testbed/fuzz/seeds`.

use std::fs;

use holdfast_host::toolchain;

use super::targets::Target;

/// Each line of `NAME.hex` is one seed, and so is each file in the directory `NAME`.
pub(super) fn of(target: Target) -> Result<Vec<Vec<u8>>, String> {
    let directory = toolchain::workspace().join("testbed/fuzz/seeds").join(target.name);
    let path = directory.with_extension("hex");
    let mut seeds = Vec::new();
    for (number, line) in fs::read_to_string(&path).unwrap_or_default().lines().enumerate() {
        if !line.is_empty() && !line.starts_with('#') {
            seeds.push(
                parse_hex(line)
                    .ok_or_else(|| format!("{}:{}: not hexadecimal", path.display(), number + 1))?,
            );
        }
    }
    let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
    files.sort();
    for file in files {
        seeds.push(fs::read(&file).map_err(|error| format!("{}: {error}", file.display()))?);
    }
    match seeds.is_empty() {
        true => Err(format!("no seeds in {}", path.display())),
        false => Ok(seeds),
    }
}

fn parse_hex(line: &str) -> Option<Vec<u8>> {
    hex::decode(line.replace(char::is_whitespace, "")).ok()
}

#[cfg(test)]
mod tests {
    use super::parse_hex;

    #[test]
    fn seed_parser_accepts_only_complete_hex_bytes() {
        assert_eq!(parse_hex("c8 02 0a"), Some(vec![0xc8, 0x02, 0x0a]));
        assert_eq!(parse_hex("c8 0"), None);
        assert_eq!(parse_hex("no"), None);
    }
}
