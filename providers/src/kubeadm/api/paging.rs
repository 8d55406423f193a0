//! Reads a list of the Kubernetes API. (kubernetes.io: "Retrieving large results sets in chunks")

use quorate_engine::world::{Reply, WorldError};
use serde_json::Value as Json;

use super::response::{elements, object_in, why_unusable};

/// The number of objects in a page. One that exceeds the limit of a response is requested again
/// with fewer objects. The largest object that the API accepts fits by itself.
const PAGE_SIZE: usize = 64;
/// Enough for Kubernetes' limit of 150,000 pods, even if one tenant puts them all on one node. It
/// ends a list that a host makes endless.
const MAX_PAGES: usize = 10_000;

/// Requests each page of `collection` with `get`, and returns what `keep` takes from each object.
/// `field` is the name and the value of a field selector.
///
/// # Errors
/// Says why the list is not available.
pub(crate) async fn list<T, F: Future<Output = Result<Reply, WorldError>>>(
    get: impl Fn(String) -> F,
    collection: &str,
    field: Option<(&str, &str)>,
    keep: fn(&Json) -> T,
) -> Result<Vec<T>, String> {
    let selector = field.map(|(name, value)| format!("&fieldSelector={name}%3D{value}"));
    let selector = selector.unwrap_or_default();
    let mut objects = Vec::new();
    let mut page_size = PAGE_SIZE;
    let mut token = String::new();
    for _ in 0..MAX_PAGES {
        let path = format!("{collection}?limit={page_size}&continue={token}{selector}");
        let reply = get(path).await.map_err(|error| error.detail)?;
        let Some(page) = object_in(&reply) else {
            let is_cut_off = matches!(reply, Reply::Http { status: 200, .. });
            if !is_cut_off || page_size == 1 {
                return Err(why_unusable(&reply));
            }
            page_size /= 2;
            continue;
        };
        objects.extend(elements(&page["items"]).take(page_size).map(keep));
        // One large object must not make all later pages small.
        page_size = PAGE_SIZE.min(2 * page_size);
        match page["metadata"]["continue"].as_str() {
            None | Some("") => return Ok(objects),
            Some(next) => token = next.to_owned(),
        }
    }
    Err(format!("the list has more than {MAX_PAGES} pages"))
}
