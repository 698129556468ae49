//! A light stemmer for Tagalog, for which Snowball has none. It removes the common affixes and a repeated first syllable.

/// The prefixes, each before those that it starts with.
const PREFIXES: [&str; 15] = [
    "makipag",
    "nakipag",
    "pakikipag",
    "pinaka",
    "napaka",
    "pinag",
    "ipag",
    "maka",
    "naka",
    "mag",
    "nag",
    "pag",
    "ma",
    "na",
    "pa",
];
const INFIXES: [&str; 2] = ["um", "in"];
const SUFFIXES: [&str; 4] = ["han", "hin", "an", "in"];

const VOWELS: &[u8] = b"aeiou";

/// Returns whether `text` is long enough for a root, which has at least 2 syllables.
fn is_root(text: &[u8]) -> bool {
    text.len() >= 4 && text.iter().filter(|byte| VOWELS.contains(byte)).count() >= 2
}

pub(super) fn stem(word: &[u8]) -> Vec<u8> {
    let prefixed = PREFIXES
        .iter()
        .find_map(|prefix| word.strip_prefix(prefix.as_bytes()).filter(|rest| is_root(rest)));
    let mut stem = prefixed.unwrap_or(word).to_vec();
    // An infix follows the first consonant, or precedes a first vowel.
    let onset = usize::from(!stem.first().is_some_and(|byte| VOWELS.contains(byte)));
    if let Some(rest) = stem
        .get(onset..)
        .and_then(|rest| INFIXES.iter().find_map(|infix| rest.strip_prefix(infix.as_bytes())))
    {
        let shorter = [&stem[..onset], rest].concat();
        if rest.first().is_some_and(|byte| VOWELS.contains(byte)) && is_root(&shorter) {
            stem = shorter;
        }
    }
    let syllable = stem.iter().position(|byte| VOWELS.contains(byte)).map_or(0, |at| at + 1);
    if stem[syllable..].starts_with(&stem[..syllable]) && is_root(&stem[syllable..]) {
        stem.drain(..syllable);
    }
    if let Some(root) = SUFFIXES
        .iter()
        .find_map(|suffix| stem.strip_suffix(suffix.as_bytes()).filter(|root| is_root(root)))
    {
        stem.truncate(root.len());
    }
    stem
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_forms_of_a_verb_have_its_root() {
        for (root, forms) in [
            ("kain", &["kain", "kumain", "kumakain", "kinain", "kainin", "pagkain"][..]),
            ("sulat", &["sumulat", "susulat", "sinusulat", "sulatan"]),
            ("luto", &["magluto", "nagluluto"]),
            ("alis", &["umalis", "aalis"]),
        ] {
            for form in forms {
                assert_eq!(super::stem(form.as_bytes()), root.as_bytes(), "{form}");
            }
        }
    }
}
