//! The labels of a series, packed into one allocation.
//!
//! Each name and each value is preceded by its length, as 4 little-endian bytes. The order is that of the request, and
//! a name can occur more than once.

/// Pairs of a name and a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Labels(Box<[u8]>);

impl Labels {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = &*self.0;
        let mut next = move || {
            let (len, tail) = rest.split_first_chunk()?;
            let (text, tail) = tail.split_at_checked(u32::from_le_bytes(*len) as usize)?;
            rest = tail;
            Some(text)
        };
        std::iter::from_fn(move || next().zip(next()))
    }

    /// Returns the first value of the label `name`.
    pub(crate) fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.iter().find(|(other, _)| *other == name).map(|(_, value)| value)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.0.len()
    }
}

impl<T: AsRef<[u8]>> FromIterator<(T, T)> for Labels {
    fn from_iter<I: IntoIterator<Item = (T, T)>>(pairs: I) -> Labels {
        let mut packed = Vec::new();
        for text in pairs.into_iter().flat_map(<[T; 2]>::from) {
            let len = u32::try_from(text.as_ref().len()).unwrap_or(u32::MAX);
            packed.extend(len.to_le_bytes());
            packed.extend_from_slice(&text.as_ref()[..len as usize]);
        }
        Labels(packed.into())
    }
}
