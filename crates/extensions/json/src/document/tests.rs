//! Compares edits of documents, across the packed form and trees, with a model.

use super::{Document, Edit};
use crate::cbor;
use crate::location::{Location, Step};
use crate::value::Value;
use base::random::Random;

#[derive(Clone, Debug)]
enum Model {
    Scalar(String),
    String(String),
    Array(Vec<Model>),
    Object(Vec<(String, Model)>),
}

fn below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).unwrap()
}

impl Model {
    fn random(random: &mut Random, depth: usize) -> Model {
        let is_large = depth > 0 && random.one_in(4);
        let (len, depth) =
            if is_large { (400, 0) } else { (below(random, 4), depth.saturating_sub(1)) };
        match random.below(if is_large || depth > 0 { 3 } else { 5 }) {
            0 if is_large || depth > 0 => {
                Model::Array((0..len).map(|_| Model::random(random, depth)).collect())
            }
            1 if is_large || depth > 0 => Model::Object(
                (0..len).map(|at| (format!("m{at}"), Model::random(random, depth))).collect(),
            ),
            0 => Model::Scalar((random.next_u64().cast_signed() >> random.below(64)).to_string()),
            1 => Model::Scalar(["null", "true", "0.5", "18446744073709551615"][len].to_owned()),
            2 => Model::String("é".repeat(len * 15)),
            3 => Model::Array(Vec::new()),
            _ => Model::Object(Vec::new()),
        }
    }

    fn text(&self) -> String {
        match self {
            Model::Scalar(text) => text.clone(),
            Model::String(text) => format!("\"{text}\""),
            Model::Array(all) => {
                format!("[{}]", all.iter().map(Model::text).collect::<Vec<_>>().join(","))
            }
            Model::Object(all) => {
                let members =
                    all.iter().map(|(name, value)| format!("\"{name}\":{}", value.text()));
                format!("{{{}}}", members.collect::<Vec<_>>().join(","))
            }
        }
    }

    /// Returns a random descendant and appends its location.
    fn descend(&mut self, random: &mut Random, location: &mut Location) -> &mut Model {
        let len = match self {
            Model::Array(all) => all.len(),
            Model::Object(all) => all.len(),
            _ => 0,
        };
        if len == 0 || random.one_in(3) {
            return self;
        }
        let at = below(random, len);
        let (step, child) = match self {
            Model::Array(all) => (Step::Index(at), &mut all[at]),
            Model::Object(all) => (Step::Name(all[at].0.as_bytes().into()), &mut all[at].1),
            _ => unreachable!("only containers have items"),
        };
        location.push(step);
        child.descend(random, location)
    }
}

fn text(document: &Document) -> String {
    String::from_utf8(document.root().to_json()).unwrap()
}

/// Makes the same random edit to both.
fn edit(model: &mut Model, document: &mut Document, random: &mut Random, name: String) {
    let new = Model::random(random, 2);
    let mut location = Location::new();
    let parsed = Document::parse(&new.text(), None).unwrap();
    let values = [parsed.root()];
    let tail = "x".repeat(below(random, 5000));
    let added = name.clone();
    let edit = match (model.descend(random, &mut location), random.below(8)) {
        (Model::Array(all), 1..) => {
            let start = below(random, all.len() + 1);
            let count = below(random, 2);
            let removed = if random.one_in(6) { below(random, 300) } else { below(random, 2) };
            let range = start..all.len().min(start + removed);
            all.splice(range.clone(), vec![new; count]);
            Edit::Splice(range, &values[..count])
        }
        (Model::Object(all), 1..5) if !all.is_empty() => {
            let (name, _) = all.swap_remove(below(random, all.len()));
            Edit::Remove(Step::Name(name.as_bytes().into()))
        }
        (Model::Object(all), 1..) => {
            all.push((name, new));
            Edit::Add(added.as_bytes(), values[0])
        }
        (Model::String(text), 4..) => {
            text.push_str(&tail);
            Edit::Append(tail.as_bytes())
        }
        (old, _) => {
            *old = new;
            Edit::Replace(values[0])
        }
    };
    document.apply(&location, &edit);
}

#[test]
fn edits_match_a_model_and_leave_copies_unchanged() {
    let mut trees = 0;
    for seed in 0..5 {
        let random = &mut Random::from_seed(seed);
        let mut model = Model::Array(vec![Model::random(random, 2), Model::random(random, 2)]);
        let mut document = Document::parse(&model.text(), None).unwrap();
        for round in 0..12 {
            let copy = document.clone();
            let before = model.text();
            for step in 0..10 {
                edit(&mut model, &mut document, random, format!("n{round}-{step}"));
            }
            assert!(text(&copy) == before && text(&document) == model.text(), "seed {seed}");
            // Equality looks up every member in the name index of the edited document.
            let mut encoded = Vec::new();
            cbor::encode(&mut encoded, document.root());
            assert!(
                Document::from_cbor(&encoded).unwrap().root() == document.root(),
                "seed {seed}"
            );
            trees += usize::from(document.packed().is_none());
        }
    }
    assert!(trees > 5, "only {trees} documents were trees");
}

#[test]
fn a_tree_becomes_packed_again() {
    let members: Vec<_> = (0..1500).map(|at| format!("\"m{at}\":{at}")).collect();
    let mut document = Document::parse(&format!("{{{}}}", members.join(",")), None).unwrap();
    assert!(document.packed().is_none());
    for at in 1..1500 {
        document.apply(&[], &Edit::Remove(Step::Name(format!("m{at}").as_bytes().into())));
    }
    assert_eq!((text(&document).as_str(), document.packed().is_some()), (r#"{"m0":0}"#, true));
}

#[test]
fn a_bson_document_yields_its_first_field() {
    let bson = b"\x16\0\0\0\x02hello\0\x06\0\0\0world\0\0";
    assert_eq!(Document::from_bson(bson).unwrap().root(), Value::String(b"world"));
    assert!((0..bson.len()).all(|len| Document::from_bson(&bson[..len]).is_none()));
}

#[test]
fn names_of_any_length_survive_packing() {
    // The sizes of longer names skip the range that refers to shared names.
    let lengths = [0, 1, 2, 32, 33, 63, 64, 127, 128, 4095, 4096, 4159, 4160, 9000];
    let members = lengths.map(|len| format!(r#""{}":{len}"#, "n".repeat(len)));
    for member in members.into_iter().cycle().take(100 * lengths.len()) {
        let json = format!("{{{member}}}");
        assert_eq!(text(&Document::parse(&json, None).unwrap()), json);
    }
}
