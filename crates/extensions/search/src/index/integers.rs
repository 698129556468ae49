//! An array of integers that is only as wide as its largest value.

/// The items are in one of these forms. A position beyond the end has the value 0.
#[derive(Clone, Debug)]
pub(crate) enum Integers {
    Equal { value: u64, len: usize },
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
    U64(Vec<u64>),
}

/// Evaluates `$array` for the items of any width, or `$equal`.
macro_rules! with_items {
    ($integers:expr, $items:ident => $array:expr, $pattern:pat => $equal:expr) => {
        match $integers {
            $pattern => $equal,
            Integers::U8($items) => $array,
            Integers::U16($items) => $array,
            Integers::U32($items) => $array,
            Integers::U64($items) => $array,
        }
    };
}

impl Default for Integers {
    fn default() -> Integers {
        Integers::Equal { value: 0, len: 0 }
    }
}

impl Integers {
    pub(crate) fn len(&self) -> usize {
        with_items!(self, items => items.len(), Integers::Equal { len, .. } => *len)
    }

    #[inline]
    pub(crate) fn get(&self, at: usize) -> u64 {
        with_items!(self, items => item(items, at), Integers::Equal { value, len } => if at < *len { *value } else { 0 })
    }

    /// Passes the value at each of `positions` to `visit`, with the number of that position. It selects the width once.
    #[inline]
    pub(crate) fn gather(&self, positions: &[u16], mut visit: impl FnMut(usize, u64)) {
        let positions = positions.iter().map(|&at| usize::from(at)).enumerate();
        with_items!(
            self,
            items => positions.for_each(|(number, at)| visit(number, item(items, at))),
            Integers::Equal { .. } => positions.for_each(|(number, at)| visit(number, self.get(at)))
        );
    }

    pub(super) fn push(&mut self, new: u64) {
        let fits = with_items!(self, items => try_push(items, new), Integers::Equal { value, len } => {
            let fits = *len == 0 || *value == new;
            if fits {
                (*value, *len) = (new, *len + 1);
            }
            fits
        });
        if !fits {
            self.widen(new);
        }
    }

    #[cold]
    fn widen(&mut self, new: u64) {
        let all = || (0..self.len()).map(|at| self.get(at)).chain([new]);
        *self = match all().max().unwrap_or(0) {
            0..=0xff => Integers::U8(all().map(|one| one as u8).collect()),
            0x100..=0xffff => Integers::U16(all().map(|one| one as u16).collect()),
            0x1_0000..=0xffff_ffff => Integers::U32(all().map(|one| one as u32).collect()),
            _ => Integers::U64(all().collect()),
        };
    }

    /// Sets the value at `at`, which must not precede the end.
    pub(super) fn push_at(&mut self, at: usize, value: u64) {
        (self.len()..at).for_each(|_| self.push(0));
        self.push(value);
    }

    pub(super) fn shrink(&mut self) {
        with_items!(self, items => items.shrink_to_fit(), Integers::Equal { .. } => ());
    }

    pub(super) fn heap_bytes(&self) -> usize {
        with_items!(self, items => super::memory::capacity_bytes(items), Integers::Equal { .. } => 0)
    }
}

impl FromIterator<u64> for Integers {
    fn from_iter<I: IntoIterator<Item = u64>>(values: I) -> Integers {
        let mut all = Integers::default();
        values.into_iter().for_each(|value| all.push(value));
        all.shrink();
        all
    }
}

#[inline]
fn item<T: Copy + Into<u64>>(items: &[T], at: usize) -> u64 {
    items.get(at).map_or(0, |&item| item.into())
}

fn try_push<T: TryFrom<u64>>(items: &mut Vec<T>, value: u64) -> bool {
    T::try_from(value).map(|value| items.push(value)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::Integers;

    #[test]
    fn values_survive_each_widening() {
        let values = [7, 7, 0, 255, 256, 65_536, 1 << 32, 3];
        let mut all = Integers::default();
        for (at, &value) in values.iter().enumerate() {
            all.push(value);
            let found: Vec<_> = (0..at + 2).map(|at| all.get(at)).collect();
            assert_eq!(found, [&values[..=at], &[0]].concat());
        }
    }
}
