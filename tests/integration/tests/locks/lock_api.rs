//! What the lock's public API promises where real servers, threads or runtimes have a part in it.

mod blocking;
mod cancellation;
mod contenders;
mod described;
mod futures;
mod linger;
mod run;
mod runtimes;
mod several;
