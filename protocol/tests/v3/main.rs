//! Tests L2TPv3 with handwritten messages. A test's name begins with the numbers of the cases that it covers.

mod authentication;
mod connections;
mod peer;
mod sessions;
mod unanswered_calls;
