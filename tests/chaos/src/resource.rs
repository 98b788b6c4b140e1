//! The data that the built-in clients protect with their locks, with and without fencing tokens.
//!
//! Each lock name has a [fenced](SetKind::Fenced) and an [unfenced](SetKind::Unfenced) set. A
//! holder reads a set, waits, and writes it back with one more element. If two holders do that at
//! once, one update is lost.
//!
//! The unfenced set checks nothing, so it loses updates if a holder works on after the loss of its
//! lock. The fenced set refuses every request with a token below the highest that it has seen,
//! **including reads**. Otherwise it could accept a late write between the next holder's read and
//! write, and then lose it.
//!
//! Messages carry versions instead of whole sets, which keeps them short. A read returns the
//! current version. A write names the version that it has read, and the new element.

mod client;
mod server;
mod sets;

pub use client::ResourceClient;
pub use server::Resource;
pub use sets::SetKind;
use sets::{Reply, Request, Sets, Step};
