//! Reads from a Kubernetes API server.

use serde_json::Value as Json;

/// The number of objects in one response, each of which may have over a megabyte.
const PAGE_SIZE: usize = 100;

/// An API server. It can only be read.
pub(super) trait Api {
    /// Returns the JSON at a path, or why the request failed.
    fn get(&mut self, path: &str) -> Result<Json, String>;
}

/// Returns all objects of a collection.
pub(super) fn list(api: &mut dyn Api, collection: &str) -> Result<Vec<Json>, String> {
    let mut objects = Vec::new();
    let mut path = format!("{collection}?limit={PAGE_SIZE}");
    loop {
        let page = api.get(&path)?;
        objects.extend(items(&page)?.iter().cloned());
        let token = text(&page["metadata"]["continue"]);
        if token.is_empty() {
            return Ok(objects);
        }
        path = format!("{collection}?limit={PAGE_SIZE}&continue={}", encoded(token));
    }
}

/// Returns an object, or `None` if it does not exist. This is a list request, because a GET fails
/// for a missing object, and a failure must mean "unknown".
pub(super) fn find(
    api: &mut dyn Api,
    collection: &str,
    name: &str,
) -> Result<Option<Json>, String> {
    let page = api.get(&format!("{collection}?fieldSelector=metadata.name%3D{}", encoded(name)))?;
    Ok(items(&page)?.first().cloned())
}

fn items(page: &Json) -> Result<&[Json], String> {
    match page.get("items") {
        Some(items) => Ok(elements(items)),
        None => Err("the response is not a list.".to_owned()),
    }
}

/// Percent-encodes a part of a URL.
pub(super) fn encoded(part: &str) -> String {
    let encode = |byte: u8| match byte {
        b'-' | b'.' => char::from(byte).to_string(),
        _ if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    part.bytes().map(encode).collect()
}

/// Returns a string field, which is empty if it is absent, as in Go.
pub(super) fn text(field: &Json) -> &str {
    field.as_str().unwrap_or_default()
}

/// Returns a list field, which is empty if it is absent, as in Go.
pub(super) fn elements(field: &Json) -> &[Json] {
    field.as_array().map_or(&[], Vec::as_slice)
}
