//! A column with one optional text per document. Each document has a code, and equal texts have the same code.

use super::integers::Integers;
use super::postings::DocId;
use super::strings::Interner;

/// What a column has for a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Text<'a> {
    Unknown,
    /// The document does not have the field.
    Absent,
    /// The text is the usual notation of the document's number.
    Number,
    Bytes(&'a [u8]),
}

/// The code of the first text. The lower ones stand for the other kinds of [`Text`].
const FIRST_TEXT: u64 = 3;

#[derive(Clone, Debug, Default)]
pub(crate) struct Texts {
    pub(crate) codes: Integers,
    distinct: Interner,
    /// The number of documents whose text is not [`Text::Unknown`].
    pub(crate) known: usize,
}

impl Texts {
    #[inline]
    pub(crate) fn get(&self, document: DocId) -> Text<'_> {
        match self.codes.get(document.into()) {
            0 => Text::Unknown,
            1 => Text::Absent,
            2 => Text::Number,
            code => Text::Bytes(self.distinct.strings.get((code - FIRST_TEXT) as usize)),
        }
    }

    #[inline]
    pub(crate) fn bytes(&self, document: DocId) -> Option<&[u8]> {
        if let Text::Bytes(text) = self.get(document) { Some(text) } else { None }
    }

    /// Sets the text of the newest document, unless it has one.
    pub(super) fn push(&mut self, document: DocId, text: Text<'_>) {
        let code = match text {
            _ if self.codes.len() > document.into() => return,
            Text::Unknown => return,
            Text::Absent => 1,
            Text::Number => 2,
            Text::Bytes(text) => FIRST_TEXT + u64::from(self.distinct.intern(text)),
        };
        self.codes.push_at(document.into(), code);
        self.known += 1;
    }

    /// Merges columns. Each comes with the new numbers of its documents, which ascend over all of them.
    pub(super) fn merge<'a>(
        sources: impl Iterator<Item = (&'a Texts, &'a [Option<DocId>])>,
    ) -> Texts {
        let mut merged = Texts::default();
        for (source, numbers) in sources {
            for (old, new) in (0..=DocId::MAX).zip(numbers).take(source.codes.len()) {
                if let Some(new) = *new {
                    merged.push(new, source.get(old));
                }
            }
        }
        merged.codes.shrink();
        merged.distinct.finish();
        merged
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.codes.heap_bytes() + self.distinct.heap_bytes()
    }
}
