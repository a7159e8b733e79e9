//! Tests of the cluster simulation. They are in a module because the test command finds the long ones by `::long::`.

mod overload;
mod planted;
mod restarted_lacs;
mod runs;
mod script;
mod scripted;

use holdfast_io::process::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;
