//! Packs the arguments of a script.

use super::counter_value::with_counter_text;
use super::operation::Terms;
use crate::id::OwnerToken;
use crate::node::Description;

/// Values in MessagePack, one behind the other. It takes a script less time to unpack them than the server to read
/// as many arguments. Numbers that a command needs are texts, which saves a conversion. Numbers that Lua calculates
/// with are numbers.
#[derive(Default)]
pub(crate) struct Packed {
    bytes: Vec<u8>,
    /// The position of the deadline's eight bytes.
    deadline_at: Option<usize>,
}

/// The boolean false, which also stands for an absent value.
const FALSE: u8 = 0xc2;
/// The boolean true.
const TRUE: u8 = 0xc3;
/// The lead of a number of eight bytes.
const NUMBER: u8 = 0xcf;
/// The lead of a text of up to 255 bytes.
const TEXT: u8 = 0xd9;
/// The lead of a text of fewer than 32 bytes. Its low bits are the length.
const SHORT_TEXT: u8 = 0xa0;
/// The lead of a text with its length in two bytes.
const LONG_TEXT: u8 = 0xda;
/// The lead of an array with its length in two bytes.
const ARRAY: u8 = 0xdc;
/// The limit of all numbers, so that adding a counter to one cannot overflow an integer of Lua 5.4.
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

    /// A number of a fixed length.
    pub(crate) fn wide_number(&mut self, value: u64) {
        self.bytes.push(NUMBER);
        self.raw(&value.min(MAX_NUMBER).to_be_bytes());
    }

    /// Two numbers of a fixed length, to precede other packed values.
    pub(crate) fn pair(first: u64, second: u64) -> [u8; 18] {
        let mut bytes = [NUMBER; 18];
        bytes[1..9].copy_from_slice(&first.min(MAX_NUMBER).to_be_bytes());
        bytes[10..].copy_from_slice(&second.min(MAX_NUMBER).to_be_bytes());
        bytes
    }

    /// In decimal digits.
    pub(crate) fn text(&mut self, value: u64) {
        self.short_text(itoa::Buffer::new().format(value).as_bytes());
    }

    /// A text of fewer than 32 bytes.
    pub(crate) fn short_text(&mut self, text: &[u8]) {
        self.bytes.push(SHORT_TEXT | text.len() as u8);
        self.bytes.extend_from_slice(text);
    }

    /// Writes the parts one after the other. Such a text may have 65,535 bytes, and this one is far shorter.
    fn long_text(&mut self, parts: &[&[u8]]) {
        self.bytes.push(LONG_TEXT);
        let length = parts.iter().map(|part| part.len()).sum::<usize>();
        self.bytes.extend_from_slice(&(length as u16).to_be_bytes());
        parts.iter().for_each(|part| self.bytes.extend_from_slice(part));
    }

    /// A text of up to 255 bytes.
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

    /// Fills the positions of absent values.
    pub(crate) fn nothing(&mut self, values: usize) {
        self.bytes.extend(std::iter::repeat_n(FALSE, values));
    }

    pub(crate) fn terms(&mut self, terms: &Terms) {
        self.owner(&terms.owner);
        self.text(terms.ttl);
        self.deadline(terms.deadline);
    }

    /// For how long the counter is kept, the text to be stored, and the number in it.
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
