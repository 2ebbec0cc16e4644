//! The part of a list that a request asks for with `search`, `limit` and `offset`.

use axum::http::{HeaderMap, HeaderName};
use tidings_server::api::search::Search;

use crate::server::ApiError;
use crate::server::message::query::Query;

/// The number of matches before `offset` and `limit` were applied.
const TOTAL: HeaderName = HeaderName::from_static("x-tidings-total");
const LIMIT_MAX: usize = 10_000;
const ROWS: usize = 100;
const ROWS_MAX: usize = 1000;
/// The cost of a search grows with its length.
const SEARCH_BYTES_MAX: usize = 256;

/// The default is the whole list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Page {
    search: Search,
    limit: Option<usize>,
    offset: usize,
}

impl Page {
    pub(crate) fn parse(query: &Query) -> Result<Page, ApiError> {
        let search = query.text("search").unwrap_or_default();
        if search.len() > SEARCH_BYTES_MAX {
            let text =
                format!("search of {} bytes: expected at most {SEARCH_BYTES_MAX}", search.len());
            return Err(ApiError::bad(text));
        }
        let limit = number(query, "limit")?;
        if let Some(limit) = limit.filter(|limit| *limit > LIMIT_MAX) {
            return Err(ApiError::bad(format!("limit {limit}: expected at most {LIMIT_MAX}")));
        }
        Ok(Page {
            search: Search::new(&search),
            limit,
            offset: number(query, "offset")?.unwrap_or(0),
        })
    }

    /// Whether a text contains the search, in any case. Without a search, every text does.
    pub(crate) fn matches(&self, text: &str) -> bool {
        self.search.finds(text)
    }

    pub(crate) fn searcher(&self) -> &Search {
        &self.search
    }

    /// In lower case.
    pub(crate) fn search(&self) -> &str {
        self.search.as_str()
    }

    /// The limit of a list that is never sent whole.
    pub(crate) fn rows(&self) -> Result<usize, ApiError> {
        match self.limit.unwrap_or(ROWS) {
            rows @ 1..=ROWS_MAX => Ok(rows),
            rows => Err(ApiError::bad(format!("limit {rows}: expected 1 to {ROWS_MAX}"))),
        }
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    /// Applies `offset` and `limit` to the matches. With a limit, the headers have their number.
    pub(crate) fn cut<T>(&self, mut matches: Vec<T>) -> (Vec<T>, HeaderMap) {
        let mut headers = HeaderMap::new();
        if let Some(limit) = self.limit {
            headers.insert(TOTAL, matches.len().into());
            matches.truncate(self.offset.saturating_add(limit));
        }
        matches.drain(..self.offset.min(matches.len()));
        (matches, headers)
    }
}

/// An empty value counts as none, because forms send their empty fields.
fn number(query: &Query, name: &str) -> Result<Option<usize>, ApiError> {
    let Some(text) = query.text(name).filter(|text| !text.is_empty()) else { return Ok(None) };
    let refused = |_| ApiError::bad(format!("{name} {text:?}: expected a whole number"));
    text.parse().map(Some).map_err(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(query: &str) -> Page {
        Page::parse(&Query::parse(query)).unwrap()
    }

    #[test]
    fn a_search_ignores_case() {
        assert!(page("search=WeB").matches("my-wEb-1") && !page("search=web").matches("we"));
        assert!(page("search=zü").matches("ZÜRICH") && !page("search=zü").matches("zurich"));
        assert!(page("search=ΟΣ").matches("οδος") && page("search=ΟΣ").matches("ΟΣΑ"));
        assert!(page("").matches("") && page("search=").matches("a"));
    }

    #[test]
    fn a_cut_keeps_the_number_of_matches() {
        let cut = |query| page(query).cut(vec![1, 2, 3, 4]);
        assert_eq!(cut("limit=2&offset=1").0, [2, 3]);
        assert_eq!(cut("limit=0").1[TOTAL], "4");
        assert_eq!(cut("offset=3"), (vec![4], HeaderMap::new()));
        assert!(cut(&format!("limit=2&offset={}", usize::MAX)).0.is_empty());
    }

    #[test]
    fn bad_parameters_are_refused() {
        for query in ["limit=-1", "limit=10001", "offset=x", &format!("search={}", "a".repeat(257))]
        {
            assert!(Page::parse(&Query::parse(query)).is_err(), "{query}");
        }
    }
}
