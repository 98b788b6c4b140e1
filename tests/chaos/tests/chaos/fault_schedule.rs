//! When faults strike what, and that everything is healed in the end.

mod playing;
mod schedules;
