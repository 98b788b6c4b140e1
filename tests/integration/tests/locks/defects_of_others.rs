//! Defects that other lock libraries have had, and that no scenario covers.

mod hung_node;
mod settings;
