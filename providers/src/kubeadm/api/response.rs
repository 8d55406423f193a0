//! Reads the responses of an API server.

use quorate_engine::world::Reply;
use serde_json::Value as Json;

use super::shallow_json;

/// Returns the body of a successful response, or else the API server's error message.
pub(crate) fn response_body(reply: &Reply) -> Result<Json, String> {
    match reply {
        Reply::Http { status, body } => {
            let json = shallow_json::parse(body).unwrap_or_default();
            let message = || {
                json["message"].as_str().map_or_else(|| format!("status {status}"), str::to_owned)
            };
            if (200..300).contains(status) { Ok(json) } else { Err(message()) }
        }
        Reply::Failed(failure) => Err(failure.message.clone()),
        _ => Err("the API server is unreachable".to_owned()),
    }
}

/// Says why a reply does not have what was asked for.
pub(crate) fn why_unusable(reply: &Reply) -> String {
    match reply {
        Reply::Value(why) => why.as_str().unwrap_or_default().to_owned(),
        _ => response_body(reply).err().unwrap_or_else(|| "invalid response".into()),
    }
}

/// Returns the object in a complete, successful response.
pub(crate) fn object_in(reply: &Reply) -> Option<Json> {
    response_body(reply).ok().filter(Json::is_object)
}

/// Returns the elements of a field, or none if it is not a list.
pub(crate) fn elements(field: &Json) -> impl Iterator<Item = &Json> {
    field.as_array().into_iter().flatten()
}
