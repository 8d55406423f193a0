//! Type unification.

use std::sync::Arc;

use super::Type;

/// Returns a type that all the given types convert to, if there is one.
pub(crate) fn unify(types: &[Type]) -> Option<Type> {
    let (first, rest) = types.split_first()?;
    if rest.iter().all(|ty| ty == first) {
        return Some(first.clone());
    }
    let known: Vec<&Type> = types.iter().filter(|ty| **ty != Type::Any).collect();
    let all = |is: fn(&Type) -> bool| known.iter().all(|ty| is(ty));
    if all(Type::is_primitive) {
        if known.iter().all(|ty| *ty == known[0]) {
            return Some(known[0].clone());
        }
        // Numbers and bools convert to strings, but not to each other.
        return if known.contains(&&Type::String) { Some(Type::String) } else { None };
    }
    let is_sequence = all(|ty| matches!(ty, Type::List(_) | Type::Tuple(_) | Type::Set(_)));
    if !is_sequence && !all(|ty| matches!(ty, Type::Map(_) | Type::Object(_))) {
        return None;
    }
    // The result depends on what the `any` turns out to be.
    if known.len() < types.len() { Some(Type::Any) } else { structures(types) }
}

fn structures(types: &[Type]) -> Option<Type> {
    let parts: Vec<Vec<Type>> = types.iter().map(Type::parts).collect();
    // Tuples of equal length and objects with equal attribute names unify part by part, or fail.
    let alike = types.iter().all(|ty| match (ty, &types[0]) {
        (Type::Tuple(a), Type::Tuple(b)) => a.len() == b.len(),
        (Type::Object(a), Type::Object(b)) => a.keys().eq(b.keys()),
        _ => false,
    });
    if alike {
        let place = |index: usize| {
            let types: Vec<Type> = parts.iter().map(|parts| parts[index].clone()).collect();
            unify(&types)
        };
        let places = (0..parts[0].len()).map(place).collect::<Option<Vec<Type>>>()?;
        return Some(match &types[0] {
            Type::Object(attrs) => Type::object(attrs.keys().cloned().zip(places)),
            _ => Type::Tuple(Arc::new(places)),
        });
    }
    let parts = parts.concat();
    let elem = if parts.is_empty() { Type::Any } else { unify(&parts)? };
    let any = |is: fn(&Type) -> bool| types.iter().any(is);
    Some(match types[0] {
        Type::Map(_) | Type::Object(_) => Type::map(elem),
        _ if any(|ty| matches!(ty, Type::List(_))) => Type::list(elem),
        _ if any(|ty| matches!(ty, Type::Set(_))) => Type::set(elem),
        _ => Type::list(elem),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eval::testing::ty;

    #[test]
    fn unification_matches_terraform() {
        for (types, expected) in [
            (&["string", "number", "bool"][..], Some("string")),
            (&["number", "bool"], None),
            (&["any", "number"], Some("number")),
            (&["list(number)", "list(string)"], Some("list(string)")),
            (&["list(string)", "set(string)"], Some("list(string)")),
            (&["tuple([string])", "tuple([string,number])"], Some("list(string)")),
            (&["tuple([number])", "tuple([string])"], Some("tuple([string])")),
            (&["tuple([])", "tuple([number,number])"], Some("list(number)")),
            (&["list(number)", "tuple([string])"], Some("list(string)")),
            (&["set(number)", "tuple([string])"], Some("set(string)")),
            (&["set(string)", "list(number)", "tuple([bool])"], Some("list(string)")),
            (&["object({a=number})", "object({b=string})"], Some("map(string)")),
            (&["object({a=number})", "object({a=string})"], Some("object({a=string})")),
            (&["object({a=number,b=tuple([])})", "object({a=string,b=string})"], None),
            (&["object({a=number,b=string})", "object({a=bool,b=number})"], None),
            (&["tuple([number,string])", "tuple([bool,number])"], None),
            (&["map(number)", "object({b=string})"], Some("map(string)")),
            (&["object({})", "object({a=number})"], Some("map(number)")),
            (&["object({})", "tuple([])"], None),
            (&["string", "tuple([])"], None),
        ] {
            let types: Vec<Type> = types.iter().map(|text| ty(text)).collect();
            let found = unify(&types).map(|ty| ty.to_string());
            assert_eq!(found.as_deref(), expected, "{types:?}");
        }
    }
}
