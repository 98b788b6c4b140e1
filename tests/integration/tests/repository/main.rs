//! The manual and the layers of the library match the code.

mod arrows;
mod manual;
