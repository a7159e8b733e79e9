//! L2TPv3 against handwritten messages. A test's name begins with the numbers of its cases.

mod authentication;
mod connections;
mod peer;
mod sessions;
