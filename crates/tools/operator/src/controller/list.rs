//! Lists objects page by page, so that memory use does not depend on the size of the cluster.

use kube::Api;
use kube::api::ListParams;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

/// The number of objects in a page.
pub const PAGE_SIZE: u32 = 200;

/// Returns the objects for which `keep` returns true.
///
/// # Errors
/// Returns the error of the API server.
pub async fn filtered<K: Clone + DeserializeOwned + Debug>(
    api: &Api<K>,
    keep: impl Fn(&K) -> bool,
) -> Result<Vec<K>, kube::Error> {
    let mut kept = Vec::new();
    let mut parameters = ListParams::default().limit(PAGE_SIZE);
    loop {
        let page = api.list(&parameters).await?;
        kept.extend(page.items.into_iter().filter(&keep));
        parameters.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if parameters.continue_token.is_none() {
            return Ok(kept);
        }
    }
}
