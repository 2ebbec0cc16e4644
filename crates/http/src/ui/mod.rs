//! The dashboard: the files of `site/`, as they are.
//!
//! They contain no data, so they need no token. Their scripts read the interface as other clients
//! do, and so have the rights of the token that the user enters.

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};

use super::server::{ApiError, Claim, Need, Routes};

pub(super) fn routes() -> Routes {
    Routes::new()
        .get("/", Need::Nothing, Claim::Local, || async {
            respond("index.html", include_str!("site/index.html"))
        })
        // Users of Consul look for the page here.
        .get("/ui", Need::Nothing, Claim::Local, || async { Redirect::temporary("./") })
        .get("/ui/", Need::Nothing, Claim::Local, || async { Redirect::temporary("../") })
        .get("/ui/{*name}", Need::Nothing, Claim::Local, file)
}

async fn file(Path(name): Path<String>) -> Result<Response, ApiError> {
    let found = FILES.iter().find(|(known, _)| *known == name);
    let missing = || format!("the dashboard has no file {name:?}; it begins at /");
    let (name, text) = found.ok_or_else(|| ApiError::new(StatusCode::NOT_FOUND, missing()))?;
    Ok(respond(name, text))
}

fn respond(name: &str, text: &'static str) -> Response {
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        _ => "text/javascript; charset=utf-8",
    };
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, text).into_response()
}

/// Nothing inline runs, and no string can become markup. Stored values come from this origin too,
/// but with a type that browsers refuse to run.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

macro_rules! files {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("site/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "agent.js",
    "app.js",
    "changes.js",
    "chart.js",
    "command.js",
    "lanes.js",
    "levels.js",
    "menu.js",
    "parts.js",
    "route.js",
    "style.css",
    "text.js",
    "value.js",
    "verdict.js",
    "vendor/hooks.js",
    "vendor/htm.js",
    "vendor/preact.js",
    "vendor/uplot.css",
    "vendor/uplot.js",
    "views/acls.js",
    "views/alarms.js",
    "views/certificates.js",
    "views/conflicts.js",
    "views/departures.js",
    "views/editor.js",
    "views/flags.js",
    "views/granting.js",
    "views/key.js",
    "views/keys.js",
    "views/locks.js",
    "views/lookup.js",
    "views/member.js",
    "views/members.js",
    "views/next.js",
    "views/overview.js",
    "views/remote.js",
    "views/service.js",
    "views/services.js",
    "views/sites.js",
    "views/spread.js",
    "views/store.js",
    "views/tiles.js",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_script_and_style_sheet_is_served() {
        let site = concat!(env!("CARGO_MANIFEST_DIR"), "/src/ui/site/");
        let mut found = Vec::new();
        for folder in ["", "vendor/", "views/"] {
            for file in std::fs::read_dir(format!("{site}{folder}")).unwrap() {
                found.push(format!("{folder}{}", file.unwrap().file_name().display()));
            }
        }
        found.retain(|name| name.ends_with(".js") || name.ends_with(".css"));
        let mut served: Vec<_> = FILES.iter().map(|(name, _)| *name).collect();
        found.sort();
        served.sort();
        assert_eq!(found, served);
    }
}
