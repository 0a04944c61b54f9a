//! Collects the data for a page of the dashboard, and renders the page.

use crate::api::backend::role::Role;
use crate::api::error::ApiResult;
use crate::api::route::dashboard::Page;
use crate::api::state::ApiState;

/// Returns the HTML fragment of `page`, with the data that a client with `role` may see.
pub fn page(state: &ApiState, role: Role, page: &Page) -> ApiResult<String> {
    let node = &state.backend.identity().node;
    Ok(maud::html! { main { (node) (format!("{role:?} {page:?}")) } }.into_string())
}
