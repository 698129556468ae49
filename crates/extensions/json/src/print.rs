//! Serializes values as JSON text.

use crate::number::Number;
use crate::parse::plain_len;
use crate::value::Value;
use engine::budget::Budget;
use std::cell::RefCell;

/// The growth of a text between two checks of the budget.
const CHECK_BYTES: usize = 64 << 10;

/// The strings that `JSON.GET` inserts for readability.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Style<'a> {
    pub(crate) indent: &'a [u8],
    pub(crate) newline: &'a [u8],
    pub(crate) space: &'a [u8],
}

/// Builds a JSON text. The text is incomplete if it exceeds the budget.
#[derive(Debug)]
pub(crate) struct Printer<'a> {
    out: Vec<u8>,
    style: Style<'a>,
    depth: usize,
    budget: Option<&'a Budget<'a>>,
    /// The length up to which the budget has approved the text.
    approved_bytes: usize,
}

impl Value<'_> {
    /// Returns the value as JSON text without whitespace.
    pub fn to_json(self) -> Vec<u8> {
        let mut printer = Printer::new(Style::default(), None);
        printer.value(self);
        printer.out
    }

    /// Passes the text of [`Value::to_json`] to `sink` in small parts.
    pub(crate) fn print_in_parts(self, sink: values::PartSink<'_>) {
        let mut printer = Printer::new(Style::default(), None);
        printer.stream(self, sink);
        sink(&printer.out);
    }
}

impl<'a> Printer<'a> {
    pub(crate) fn new(style: Style<'a>, budget: Option<&'a Budget<'a>>) -> Printer<'a> {
        Printer {
            out: Vec::with_capacity(512),
            style,
            depth: 0,
            budget,
            approved_bytes: CHECK_BYTES,
        }
    }

    /// Returns the text.
    pub(crate) fn finish(self) -> Vec<u8> {
        self.out
    }

    pub(crate) fn value(&mut self, value: Value<'_>) {
        match value {
            Value::Null => self.out.extend_from_slice(b"null"),
            Value::Bool(true) => self.out.extend_from_slice(b"true"),
            Value::Bool(false) => self.out.extend_from_slice(b"false"),
            Value::Number(number) => number.print(&mut self.out),
            Value::String(text) => self.string(text),
            Value::Object(object) => self.object(object.items(), Printer::value),
            Value::Array(array) => match array.precision() {
                None => self.array(array.values()),
                Some(precision) => self.sequence(*b"[]", array.values(), |printer, value| {
                    if let Value::Number(Number::Float(number)) = value {
                        precision.print(number, &mut printer.out);
                    }
                }),
            },
        }
    }

    /// Like [`Printer::value`] without whitespace, but passes the text to `sink` whenever there is enough.
    fn stream(&mut self, value: Value<'_>, sink: values::PartSink<'_>) {
        const PART_BYTES: usize = 64 << 10;
        if self.out.len() >= PART_BYTES {
            sink(&self.out);
            self.out.clear();
        }
        let sink = RefCell::new(sink);
        let item = |printer: &mut Self, value| printer.stream(value, &mut **sink.borrow_mut());
        match value {
            Value::Object(object) => self.object(object.items(), item),
            Value::Array(array) if array.precision().is_none() => {
                self.sequence(*b"[]", array.values(), item);
            }
            _ => self.value(value),
        }
    }

    pub(crate) fn array<'v>(&mut self, values: impl Iterator<Item = Value<'v>>) {
        self.sequence(*b"[]", values, Printer::value);
    }

    pub(crate) fn object<'n, T>(
        &mut self,
        members: impl Iterator<Item = (&'n [u8], T)>,
        print: impl Fn(&mut Self, T),
    ) {
        self.sequence(*b"{}", members, |printer, (name, value)| {
            printer.string(name);
            printer.out.push(b':');
            if !printer.style.space.is_empty() {
                printer.out.extend_from_slice(printer.style.space);
            }
            print(printer, value);
        });
    }

    fn sequence<T>(
        &mut self,
        [opening, closing]: [u8; 2],
        items: impl Iterator<Item = T>,
        print: impl Fn(&mut Self, T),
    ) {
        self.out.push(opening);
        self.depth += 1;
        let mut has_items = false;
        for item in items {
            if self.is_full() {
                break;
            }
            if std::mem::replace(&mut has_items, true) {
                self.out.push(b',');
            }
            self.line();
            print(self, item);
        }
        self.depth -= 1;
        if has_items {
            self.line();
        }
        self.out.push(closing);
    }

    #[inline]
    fn line(&mut self) {
        let Style { indent, newline, .. } = self.style;
        if !indent.is_empty() || !newline.is_empty() {
            for part in std::iter::once(newline).chain(std::iter::repeat_n(indent, self.depth)) {
                if !self.is_full() {
                    self.out.extend_from_slice(part);
                }
            }
        }
    }

    fn is_full(&mut self) -> bool {
        let len = self.out.len();
        // The text is copied into the reply.
        if len > self.approved_bytes && self.budget.is_none_or(|budget| budget.reserve(len).is_ok())
        {
            self.approved_bytes = len + CHECK_BYTES;
        }
        len > self.approved_bytes
    }

    fn string(&mut self, mut text: &[u8]) {
        self.out.push(b'"');
        loop {
            let (plain, rest) = text.split_at(plain_len(text));
            self.out.extend_from_slice(plain);
            let Some((&byte, rest)) = rest.split_first() else { break };
            self.out.push(b'\\');
            match byte {
                b'"' | b'\\' => self.out.push(byte),
                8 => self.out.push(b'b'),
                12 => self.out.push(b'f'),
                b'\n' => self.out.push(b'n'),
                b'\r' => self.out.push(b'r'),
                b'\t' => self.out.push(b't'),
                _ => self.out.extend_from_slice(format!("u{byte:04x}").as_bytes()),
            }
            text = rest;
        }
        self.out.push(b'"');
    }
}
