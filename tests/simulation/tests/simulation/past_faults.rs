//! Faults that the library once had, each as a script. A seed would stop reaching its fault when
//! the generator changes.

mod calls;
mod fleets;
mod releases;
mod server;
mod vetting;
