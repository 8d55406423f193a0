//! Drops the names that cannot be snapshots from the listing of a bucket, before it is parsed.
//!
//! `object_store` rejects a whole listing if one key has a control character, or a part that is
//! empty, `.` or `..`. Anyone who can upload could so make every backup unreachable. A filter on
//! the response keeps the library's signing, retries and pagination.

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::path::Path;
use quorate_providers::backend::Connector;

/// Connects a client that sends only `ListObjectsV2` requests.
#[derive(Debug)]
pub(super) struct ListingFilter;

impl HttpConnector for ListingFilter {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(FilteredClient(Connector::default().connect(options)?)))
    }
}

#[derive(Debug)]
struct FilteredClient(HttpClient);

#[async_trait::async_trait]
impl HttpService for FilteredClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = self.0.execute(request).await?.into_parts();
        let listing = filtered(&String::from_utf8_lossy(&body.bytes().await?));
        Ok(HttpResponse::from_parts(head, listing.into()))
    }
}

fn filtered(listing: &str) -> String {
    let without_directories = retain_elements(listing, "CommonPrefixes", |_| false);
    retain_elements(&without_directories, "Contents", has_plain_key)
}

/// Removes the XML elements of this name, unless `keeps` accepts their content. A key cannot forge
/// a tag, because the server escapes `<`.
fn retain_elements(xml: &str, name: &str, keeps: impl Fn(&str) -> bool) -> String {
    let start_tag = format!("<{name}>");
    let end_tag = format!("</{name}>");
    let mut parts = xml.split(&start_tag);
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(&end_tag) {
            Some((content, following)) if !keeps(content) => kept.push_str(following),
            _ => kept.extend([start_tag.as_str(), part]),
        }
    }
    kept
}

fn has_plain_key(object: &str) -> bool {
    let Some((_, rest)) = object.split_once("<Key>") else { return false };
    let Some((key, _)) = rest.split_once("</Key>") else { return false };
    let name = key.rsplit('/').next().unwrap_or_default();
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
    is_plain && Path::parse(key).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_keys_remain_in_a_listing() {
        let object = |key: &str| format!("<Contents><Key>{key}</Key><Size>0</Size></Contents>");
        let listing = |entries: &str| {
            let token = "<NextContinuationToken>t</NextContinuationToken>";
            format!("<ListBucketResult>{entries}{token}</ListBucketResult>")
        };
        let plain = object("p/etcd-19700101T000100Z-cdf8-r152.db.gz.age");
        let odd = ["p/x\u{1}", "p/x&#x1;", "p/..", "p/.. ", "p//x", "p/x?y"].map(object).concat();
        let directory = "<CommonPrefixes><Prefix>p/&#xA;/</Prefix></CommonPrefixes>";
        let found = filtered(&listing(&format!("{odd}{plain}{directory}{odd}")));
        assert_eq!(found, listing(&plain));
        let error = "<Error><Code>NoSuchBucket</Code></Error>";
        assert_eq!(filtered(error), error);
    }
}
