//! Guarantees of the public API that involve real servers, threads or runtimes.

mod blocking;
mod cancellation;
mod described;
mod futures;
mod linger;
mod run;
mod runtimes;
mod several;
