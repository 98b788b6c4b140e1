//! Clients in processes of their own, on real servers: what they write down is judged.

mod ending;
mod faults;
mod fencing;
mod handing_over;
mod resource;
mod world;
