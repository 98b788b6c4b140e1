//! The times and targets of faults, and their repair at the end.

mod playing;
mod schedules;
