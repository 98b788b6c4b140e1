//! Packs the arguments of a script.

use super::counter_value::with_counter_text;
use super::operation::Terms;
use crate::id::OwnerToken;
use crate::node::Description;

/// A sequence of MessagePack values. A script can unpack these faster than the server can parse the
/// same number of separate arguments. Numbers that the script passes on to a command are packed as
/// strings, which saves a conversion. Numbers that it calculates with are packed as integers.
#[derive(Default)]
pub(crate) struct Packed {
    bytes: Vec<u8>,
    /// The offset of the eight-byte deadline in `bytes`, so that it can be replaced.
    deadline_at: Option<usize>,
}

/// The boolean false, which also stands for an absent value.
const FALSE: u8 = 0xc2;
/// The boolean true.
const TRUE: u8 = 0xc3;
/// The type byte of a 64-bit unsigned integer.
const NUMBER: u8 = 0xcf;
/// The type byte of a string of up to 255 bytes.
const TEXT: u8 = 0xd9;
/// The type byte of a string of fewer than 32 bytes. Its low bits hold the length.
const SHORT_TEXT: u8 = 0xa0;
/// The type byte of a string with a 16-bit length.
const LONG_TEXT: u8 = 0xda;
/// The type byte of an array with a 16-bit length.
const ARRAY: u8 = 0xdc;
/// All numbers are capped at this value, so that adding a counter to one cannot overflow a Lua 5.4
/// integer.
const MAX_NUMBER: u64 = 1 << 62;

impl Packed {
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.deadline_at = None;
    }

    /// Appends bytes as they are.
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Begins an array of the next `length` values.
    pub(crate) fn array(&mut self, length: u16) {
        self.bytes.push(ARRAY);
        self.raw(&length.to_be_bytes());
    }

    pub(crate) fn deadline(&mut self, deadline: u64) {
        self.wide_number(deadline);
        self.deadline_at = Some(self.bytes.len() - 8);
    }

    /// Replaces the deadline, if there is one.
    pub(crate) fn set_deadline(&mut self, deadline: u64) {
        if let Some(at) = self.deadline_at {
            self.bytes[at..at + 8].copy_from_slice(&deadline.min(MAX_NUMBER).to_be_bytes());
        }
    }

    pub(crate) fn number(&mut self, value: u64) {
        match u8::try_from(value) {
            Ok(small @ ..0x80) => self.bytes.push(small),
            _ => self.wide_number(value),
        }
    }

    /// Appends a number in the fixed-width, 64-bit encoding.
    pub(crate) fn wide_number(&mut self, value: u64) {
        self.bytes.push(NUMBER);
        self.raw(&value.min(MAX_NUMBER).to_be_bytes());
    }

    /// Encodes two fixed-width numbers, to be placed in front of other packed values.
    pub(crate) fn pair(first: u64, second: u64) -> [u8; 18] {
        let mut bytes = [NUMBER; 18];
        bytes[1..9].copy_from_slice(&first.min(MAX_NUMBER).to_be_bytes());
        bytes[10..].copy_from_slice(&second.min(MAX_NUMBER).to_be_bytes());
        bytes
    }

    /// Appends a number as a decimal string.
    pub(crate) fn text(&mut self, value: u64) {
        self.short_text(itoa::Buffer::new().format(value).as_bytes());
    }

    /// Appends a string of fewer than 32 bytes.
    pub(crate) fn short_text(&mut self, text: &[u8]) {
        self.bytes.push(SHORT_TEXT | text.len() as u8);
        self.bytes.extend_from_slice(text);
    }

    /// Appends the concatenation of `parts` as one string. The format allows 65,535 bytes, which is
    /// far more than any caller passes.
    fn long_text(&mut self, parts: &[&[u8]]) {
        self.bytes.push(LONG_TEXT);
        let length = parts.iter().map(|part| part.len()).sum::<usize>();
        self.bytes.extend_from_slice(&(length as u16).to_be_bytes());
        parts.iter().for_each(|part| self.bytes.extend_from_slice(part));
    }

    /// Appends a string of up to 255 bytes.
    pub(crate) fn medium_text(&mut self, text: impl ExactSizeIterator<Item = u8>) {
        self.raw(&[TEXT, text.len() as u8]);
        self.bytes.extend(text);
    }

    pub(crate) fn owner(&mut self, owner: &OwnerToken) {
        self.medium_text(owner.hex().into_iter());
    }

    pub(crate) fn boolean(&mut self, value: bool) {
        self.bytes.push(if value { TRUE } else { FALSE });
    }

    /// Appends `false` as a placeholder for each of `values` absent arguments.
    pub(crate) fn nothing(&mut self, values: usize) {
        self.bytes.extend(std::iter::repeat_n(FALSE, values));
    }

    pub(crate) fn terms(&mut self, terms: &Terms) {
        self.owner(&terms.owner);
        self.text(terms.ttl);
        self.deadline(terms.deadline);
    }

    /// Appends three values: how long to keep the counter, the text to store in its key, and the
    /// counter as a number.
    pub(crate) fn counter(
        &mut self,
        keep: u64,
        counter: u64,
        terms: &Terms,
        description: Option<&Description>,
    ) {
        self.text(keep);
        with_counter_text(counter, &terms.owner, description, |parts| self.long_text(parts));
        self.number(counter);
    }
}
