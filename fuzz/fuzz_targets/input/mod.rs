//! Takes the operations of a model test from the fuzzer's input. Beyond its end, all bytes are zero.

/// Removes `N` bytes from the start of `input`.
pub fn take<const N: usize>(input: &mut &[u8]) -> [u8; N] {
    [(); N].map(|()| input.split_off_first().copied().unwrap_or(0))
}

/// Removes a length and up to that many bytes from the start of `input`.
#[allow(dead_code, reason = "not every target takes strings")]
pub fn string<'a>(input: &mut &'a [u8]) -> &'a [u8] {
    let [len] = take(input);
    input.split_off(..input.len().min(len.into())).unwrap_or_default()
}
