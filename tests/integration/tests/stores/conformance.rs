//! Tests of the conformance suite: correct nodes pass on real and virtual time, and each check
//! catches a defect.

mod defects;
mod memory;
mod report;
mod stores;
mod with_tokio;
mod wrong;
mod wrong_stores;
