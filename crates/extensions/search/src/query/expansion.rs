//! Expands each word of a query to its synonyms, its sound and its stem.

use super::{Kind, Node};
use crate::arguments::named;
use crate::clock::Clock;
use crate::error::{Code, Result};
use crate::schema::definition::Definition;
use crate::schema::field::option;
use crate::text::language::{self, Language};
use crate::text::tokenizer::Words;

/// The terms that are derived from a word, as selected by EXPANDER.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expansions {
    All,
    Stem,
    Synonyms,
    Sound,
    None,
}

impl Expansions {
    /// As in Redis, an unknown name selects none.
    pub(crate) fn parse(name: &[u8]) -> Expansions {
        use Expansions::{All, Sound, Stem, Synonyms};
        let names =
            [("DEFAULT", All), ("SBSTEM", Stem), ("SYNONYM", Synonyms), ("PHONETIC", Sound)];
        named(&names, name).unwrap_or(Expansions::None)
    }

    fn include(self, kind: Expansions) -> bool {
        self == kind || self == Expansions::All
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Expander<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) language: Language,
    pub(crate) clock: &'a Clock<'a>,
    /// Words are split regardless, in languages that need it.
    pub(crate) expansions: Expansions,
    /// The `$phonetic` attribute in effect.
    pub(crate) phonetic: Option<bool>,
}

impl Expander<'_> {
    pub(crate) fn expand(mut self, node: &mut Node) -> Result<()> {
        self.phonetic = node.phonetic.or(self.phonetic);
        if matches!(node.kind, Kind::Phrase) {
            self.expansions = Expansions::None;
        }
        match &node.kind {
            Kind::Tags(_) => Ok(()),
            Kind::Term(word) => {
                let (kind, children) = match self.ideographs(word) {
                    Some(ideographs) => (Kind::Phrase, ideographs),
                    None if self.expansions == Expansions::None || word.is_empty() => return Ok(()),
                    None => (Kind::Or, self.alternatives(node, word)?),
                };
                self.clock.spend(32 * children.len() + self.definition.fields.len())?;
                if children.len() > 1 {
                    (node.kind, node.children) = (kind, children);
                    node.restrict(node.mask);
                }
                Ok(())
            }
            _ => node.children.iter_mut().try_for_each(|child| self.expand(child)),
        }
    }

    fn ideographs(self, word: &[u8]) -> Option<Vec<Node>> {
        let language = [self.language, self.definition.language]
            .into_iter()
            .find(|one| one.splits_ideographs())?;
        let parts =
            Words::new(word, language).collect().into_iter().map(|part| Kind::Term(part).into());
        (!word.is_ascii()).then(|| parts.collect())
    }

    fn alternatives(self, node: &Node, word: &[u8]) -> Result<Vec<Node>> {
        let with = |option| node.mask & self.definition.mask_of(|field| field.has(option));
        let derived = |term| Node::from(Kind::Expansion(term));
        let mut nodes = vec![Kind::Term(word.to_vec()).into()];
        let groups = self
            .definition
            .synonyms
            .groups(word)
            .filter(|_| self.expansions.include(Expansions::Synonyms));
        nodes.extend(groups.map(|group| derived(language::synonym(group))));
        match (with(option::PHONETIC), self.phonetic) {
            (0, Some(_)) => return Code::BadQuery.fail("field does not support phonetics"),
            (0, None) | (_, Some(false)) => {}
            _ => nodes.extend(
                language::sound(word)
                    .filter(|_| self.expansions.include(Expansions::Sound))
                    .map(derived),
            ),
        }
        // Without a field modifier, Redis also looks for the stem in fields with NOSTEM.
        let mask = if node.mask == !0 { !0 } else { node.mask & !with(option::NO_STEM) };
        if let Some(stem) = self
            .language
            .stem(word)
            .filter(|_| mask != 0 && self.expansions.include(Expansions::Stem))
        {
            let plain = Some(stem[1..].to_vec()).filter(|plain| plain != word);
            nodes
                .extend([stem].into_iter().chain(plain).map(|term| Node { mask, ..derived(term) }));
        }
        Ok(nodes)
    }
}

/// Returns whether a word of a document matches one of the terms and patterns in `words`.
pub(crate) fn matches_word(
    words: &[&Node],
    word: &[u8],
    definition: &Definition,
    language: Language,
) -> bool {
    let synonyms = definition.synonyms.groups(word).map(language::synonym);
    let sound = language::sound(word)
        .filter(|_| definition.mask_of(|field| field.has(option::PHONETIC)) != 0);
    let derived: Vec<_> = synonyms.chain(sound).chain(language.stem(word)).collect();
    words.iter().any(|node| match &node.kind {
        Kind::Term(term) | Kind::Expansion(term) => term == word || derived.contains(term),
        Kind::Pattern(pattern) => pattern.matches(word),
        _ => false,
    })
}
