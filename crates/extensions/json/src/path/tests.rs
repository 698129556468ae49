//! Tests of the path syntax of Redis 8.10, whose expected results follow its documentation, and of the limits.

use super::{Budget, BudgetExceeded, Path, PathError, Query};
use crate::document::Document;
use base::random::Random;

const SHOP: &str = r#"{"tax":2,"name":"café","sizes":[4,1,7],"none":[],"a~":1,"x+1":5,"big":1e308,
    "stock":{"hat":3,"cap":0},"items":[{"id":1,"price":10,"tags":["red","new"]},
    {"id":2,"price":2.5,"tags":[],"size":"L"},{"id":3,"tags":["blue"]}]}"#;

fn evaluate(document: &str, query: &Query) -> Result<String, BudgetExceeded> {
    let document = Document::parse(document, None).unwrap();
    let mut values = Vec::new();
    let budget = &mut Budget::for_document(document.root());
    query.for_each(document.root(), budget, |value| values.push(value.to_json()))?;
    Ok(String::from_utf8(values.join(&b',')).unwrap())
}

fn check(path: &str, expected: &str) {
    let query = Query::parse(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    assert_eq!(evaluate(SHOP, &query).unwrap(), expected, "{path}");
}

#[test]
fn filters_select_by_each_operator() {
    for (condition, ids) in [
        ("!@.price", "3"),
        ("!!@.price", "1,2"),
        ("!(@.id == 1 || @.id == 3)", "2"),
        ("!@.size && @.price", "1"),
        ("@.tags == ['blue']", "3"),
        (r#"@ == {"tags":["blue"], "id":3.0}"#, "3"),
        ("@.tags > []", ""),
        ("@.id + @.price * 2 == 21", "1"),
        ("(@.id + @.price) * 2 == 9", "2"),
        ("@.id % 2 == 1 && -@.id < -1", "3"),
        ("@.id / 0 != 1", ""),
        ("@.id in [1.0, 3]", "1,3"),
        ("@.id nin $.sizes", "2,3"),
        ("@.id in $.stock.*", "3"),
        ("@.tax in 2", ""),
        ("'new' in @.tags", "1"),
        ("@.tags subsetof ['blue', 'red']", "2,3"),
        ("@.tags anyof ['blue', 'red']", "1,3"),
        ("noneof(@.tags, ['red'])", "2,3"),
        ("@ size 4", "2"),
        ("@.tags sizeof 2.9", "1"),
        ("@.tags empty true", "2"),
        ("@.size empty false", "2"),
        ("length(@.tags) == 1", "3"),
        ("count(@.*) == 3", "1"),
        ("match(@.tags[*], 'e')", ""),
        ("search(@.tags[*], 'e')", "1,3"),
        ("@.tags[0].match('r.d|x')", "1"),
        ("match(@.size, '(')", ""),
        ("'size' in @~", "2"),
    ] {
        check(&format!("$.items[?{condition}].id"), ids);
    }
}

#[test]
fn projections_compute_values() {
    for (path, values) in [
        ("$.tax + 1", "3"),
        ("tax * $.tax - 1 - 1", "2"),
        ("($.tax + 4) / 2", "3.0"),
        ("- $.tax", "-2"),
        ("$.x+1", "5"),
        ("($..id)", "1,2,3"),
        ("$.sizes[?@ * 2 > 7]", "4,7"),
        ("$.name.length()", "4"),
        ("length ( $.stock )", "2"),
        ("$.missing.count()", "0"),
        ("value($..size)", r#""L""#),
        ("$.stock~", r#""hat","cap""#),
        ("$.items[2:]~", r#""id","tags""#),
        ("$.a~", "1"),
        ("$~", r#""tax","name","sizes","none","a~","x+1","big","stock","items""#),
        ("$.stock.keys().last()", r#""cap""#),
        ("concat($.name, '-', $.items[1].size)", r#""café-L""#),
        ("abs(-3)", "3"),
        ("$.items[1].price.ceiling()", "3.0"),
        ("floor(-2.5)", "-3.0"),
        ("$.sizes.first()", "4"),
        ("$.sizes.index(-2.7)", "1"),
        ("$.sizes.min()", "1.0"),
        ("$.sizes.max()", "7.0"),
        ("$.sizes.avg()", "4.0"),
        ("$..price.sum()", "12.5"),
        ("stddev([1, 5])", "2.0"),
        ("$.sizes.append($.none, $..id)", "4,1,7,[],[1,2,3]"),
        ("$.sizes[?@ > 9].append(true)", "true"),
    ] {
        check(path, values);
    }
}

#[test]
fn undefined_projections_have_no_value() {
    for path in [
        "$.tax % 0",
        "$.big * $.big",
        "$.name + 1",
        "$.tax.length()",
        "$.sizes.length(1)",
        "$.sizes.unknown()",
        "$.sizes.index(3)",
        "$.none.sum()",
        "$.*.sum()",
        "value($..id)",
        "concat($.name, 1)",
        "$.sizes.append($.missing)",
        "abs(-9223372036854775807 - 1)",
    ] {
        check(path, "");
        assert_eq!(Path::parse(path).unwrap_err(), PathError::Projection, "{path}");
    }
}

#[test]
fn complex_paths_are_rejected() {
    for part in [".a", "[?(@", " + 1", ".abs()"] {
        let error = Query::parse(&format!("$.a{}", part.repeat(5000))).unwrap_err();
        assert!(matches!(error, PathError::TooComplex(..)), "{part}: {error}");
    }
    for part in ["(", "!", "-", "[", "{'a':", "abs(", "@=~'a'||"] {
        let error = Query::parse(&format!("$[?{}", part.repeat(5000))).unwrap_err();
        assert!(matches!(error, PathError::TooComplex(..)), "{part}: {error}");
    }
    let nested = format!("{}{}", "[".repeat(60), "]".repeat(60));
    let query = Query::parse(&format!("${}", "..*".repeat(20))).unwrap();
    assert_eq!(evaluate(&nested, &query), Err(BudgetExceeded::Document));
}

#[test]
fn a_pattern_costs_its_expanded_size_for_each_byte() {
    let document = format!(r#"["{}"]"#, "ab".repeat(150_000));
    for (pattern, is_allowed) in
        [("a([ab]{100}){100}c", false), ("a.{5000,}c", false), ("a[ab]{5}c|foo.*bar", true)]
    {
        let query = Query::parse(&format!(r#"$[?(@=~"{pattern}")]"#)).unwrap();
        assert_eq!(evaluate(&document, &query).is_ok(), is_allowed, "{pattern}");
    }
}

#[test]
fn random_paths_cause_no_panic() {
    let tokens: Vec<_> = "$ @ . .. * [ ] [? ( ) , : ' \\ ~ ! - 1 é items .sum() == in { }"
        .split(' ')
        .chain([" "])
        .collect();
    let mut random = Random::from_seed(1);
    for _ in 0..6000 {
        let mut path = String::from(if random.one_in(2) { "$[?" } else { "$" });
        for _ in 0..random.below(7) {
            path.push_str(tokens[usize::try_from(random.below(tokens.len() as u64)).unwrap()]);
        }
        if let Ok(query) = Query::parse(&path).or_else(|_| Query::parse(&(path + "]"))) {
            evaluate(SHOP, &query).unwrap();
        }
    }
}
