//! Runs one of the testbed's fuzz targets under libFuzzer.

#![no_main]

use std::sync::LazyLock;

use fuzz::targets;

#[path = "../src/fuzz"]
#[expect(dead_code, reason = "only the testbed reads the longest input of a target")]
mod fuzz {
    pub mod targets;
}

static TARGET: LazyLock<targets::Target> = LazyLock::new(|| {
    let name = std::env::var(targets::SELECTOR).unwrap_or_default();
    targets::find(&name).expect("HOLDFAST_FUZZ_TARGET names a target")
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| (TARGET.run)(input));
