//! The manual, the library's layers and the traits of its public types. These tests need no server.

mod arrows;
mod audit_guide;
mod manual;
mod marks;
mod public_api;
mod reachable;
