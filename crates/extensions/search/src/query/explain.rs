//! The text of FT.EXPLAIN, in Redis's notation.

use super::{Kind, Node, Reach, VectorQuery};
use crate::clock::Clock;
use crate::error::{Result, show};
use crate::schema::definition::Definition;
use crate::text::language::display;
use crate::text::pattern::{Form, Pattern};

/// Returns the lines that describe `node`.
pub(crate) fn explain(
    node: &Node,
    definition: &Definition,
    clock: &Clock<'_>,
) -> Result<Vec<String>> {
    let name = |field: &usize| show(&definition.fields[*field].name);
    let leaf = |text: String| (text, None);
    let branch = |text: &str| (text.to_owned(), Some("}".to_owned()));
    let (head, tail) = match &node.kind {
        Kind::Nothing => leaf("<empty>".into()),
        Kind::All => leaf("<WILDCARD>".into()),
        Kind::Term(term) if term.is_empty() => leaf("\"\"".into()),
        Kind::Term(term) => leaf(display(term)),
        Kind::Expansion(term) => leaf(format!("{}(expanded)", display(term))),
        Kind::Pattern(one) => leaf(pattern(one)),
        Kind::And => branch("INTERSECT {"),
        Kind::Phrase => branch("EXACT {"),
        Kind::Or => branch("UNION {"),
        Kind::Not => branch("NOT{"),
        Kind::Optional => branch("OPTIONAL{"),
        Kind::Tags(field) => branch(&format!("TAG:@{} {{", name(field))),
        Kind::Range(field, range) => {
            let [above, below] =
                [range.min, range.max].map(|bound| if bound.is_exclusive { "<" } else { "<=" });
            leaf(format!(
                "NUMERIC {{{:.6} {above} @{} {below} {:.6}}}",
                range.min.value,
                name(field),
                range.max.value
            ))
        }
        Kind::Circle(field, circle) => {
            let center = circle.center;
            let radius = circle.radius;
            let unit = circle.unit.0;
            leaf(format!(
                "GEO {}:{{{:.6},{:.6} --> {radius:.6} {unit}}}",
                name(field),
                center.longitude,
                center.latitude
            ))
        }
        Kind::Shape(_, relation, _, text) => {
            leaf(format!("GEOSHAPE{{{} {}}}", *relation as u8 + 1, show(text)))
        }
        Kind::Missing(field) => leaf(format!("ISMISSING{{{}}}", name(field))),
        Kind::Keys(keys) => leaf(format!("IDS {{{}}}", show(&keys.join(&b',')))),
        Kind::Vector(query) if node.children.is_empty() => {
            leaf(format!("VECTOR {{{}}}", vector(query, &name(&query.field))))
        }
        Kind::Vector(query) => (
            "VECTOR {".to_owned(),
            Some(format!("}} => {{{}}}", vector(query, &name(&query.field)))),
        ),
    };
    let mut lines = vec![fields(node, definition) + &head];
    for child in &node.children {
        for line in explain(child, definition, clock)? {
            clock.allocate(2 * size_of::<String>() + line.len())?;
            lines.push(format!("  {line}"));
        }
    }
    lines.extend(tail);
    lines.last_mut().into_iter().for_each(|last| *last += &attributes(node));
    Ok(lines)
}

fn fields(node: &Node, definition: &Definition) -> String {
    let selected = definition.fields.iter().filter(|field| field.mask & node.mask != 0);
    match node.mask {
        0 => "@NULL:".to_owned(),
        _ if node.mask == !0
            || matches!(node.kind, Kind::Range(..) | Kind::Circle(..) | Kind::Keys(_)) =>
        {
            String::new()
        }
        _ => format!("@{}:", selected.map(|field| show(&field.name)).collect::<Vec<_>>().join("|")),
    }
}

fn pattern(Pattern { form, text }: &Pattern) -> String {
    let text = show(text);
    match form {
        Form::Prefix => format!("PREFIX{{{text}*}}"),
        Form::Suffix => format!("SUFFIX{{*{text}}}"),
        Form::Infix => format!("INFIX{{*{text}*}}"),
        Form::Wildcard => format!("WILDCARD{{{text}}}"),
        Form::Fuzzy(_) => format!("FUZZY{{{text}}}"),
    }
}

fn vector(query: &VectorQuery, field: &str) -> String {
    let reach = match query.reach {
        Reach::Nearest(count) => format!("K={count} nearest vectors to"),
        Reach::Radius(radius) => format!("Vectors that are within {radius} distance radius from"),
    };
    let mut parts = vec![format!(
        "{reach} `${}` in vector index associated with field @{field}",
        show(&query.parameter)
    )];
    parts.extend(
        query.options.iter().map(|(name, value)| format!("{} = {}", show(name), show(value))),
    );
    parts.extend(query.yields.iter().map(|name| format!("yields distance as `{}`", show(name))));
    parts.join(", ")
}

fn attributes(node: &Node) -> String {
    let in_order = node.in_order == Some(true);
    let all = [
        node.weight.total_cmp(&1.0).is_ne().then(|| format!("$weight: {};", node.weight)),
        node.slop.map(|slop| format!("$slop: {slop};")),
        (in_order || node.slop.is_some()).then(|| format!("$inorder: {in_order};")),
    ];
    match all.into_iter().flatten().collect::<Vec<_>>().join(" ") {
        list if list.is_empty() => list,
        list if matches!(node.kind, Kind::Term(_)) => format!(" => {{{list}}}"),
        list => format!(" => {{ {list} }}"),
    }
}
