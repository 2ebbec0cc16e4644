//! Writes the page of routes from the router's table and the descriptions in `routes.txt`.
//!
//! There, a line `@ GET,PUT PATH OTHER_PATH | permission` begins a description, which is one
//! paragraph. It names a permission only if the handler checks that. All other text is copied.

use tidings_http::{Need, RouteTerms};
use tidings_server::failure::ErrorCode;

use super::sources;
use crate::generated::check_or_rewrite;

#[test]
fn the_page_of_routes_is_up_to_date() {
    let words = sources::read("http/tests/routes/reference/routes.txt");
    let page = page(&words, tidings_http::route_terms()).unwrap_or_else(|fault| panic!("{fault}"));
    check_or_rewrite("reference/http.md", "HTTP API", &page);
}

#[test]
fn routes_and_descriptions_must_match() {
    let fault = |words: &str| {
        let mut table = tidings_http::route_terms();
        table.retain(|route| route.path == "/readyz");
        page(words, table).unwrap_err()
    };
    assert!(fault("").contains("lacks GET /readyz"));
    assert!(fault("\n@ PUT /readyz\nReady.").contains("PUT /readyz is no route"));
    assert!(fault("\n@ GET /readyz\nReady if `connected`.").contains("parameter caught_up"));
}

/// The routes of one line `@`, with their words.
struct Entry<'a> {
    routes: Vec<RouteTerms>,
    /// What the handler checks.
    permission: Option<&'a str>,
    description: &'a str,
    /// All that follows, up to the next line `@`.
    rest: &'a str,
}

fn page(words: &str, mut table: Vec<RouteTerms>) -> Result<String, String> {
    remove_empty_wildcards(&mut table);
    let mut parts = words.split("\n@ ");
    let introduction = parts.next().unwrap_or_default();
    let mut page = introduction.to_owned();

    for part in parts {
        let entry = Entry::take(part, &mut table)?;
        // The start of a section explains the parameters that its routes share.
        let section = page.rsplit("\n## ").next().and_then(|it| it.split("\n### ").next());
        entry.check_parameters(&[introduction, section.unwrap_or_default(), part].concat())?;
        page += &entry.text()?;
    }

    match table.first() {
        Some(route) => Err(format!("routes.txt lacks {} {}", route.method, route.path)),
        None => Ok(page.replace("{error codes}", &error_codes())),
    }
}

/// The router needs a second route for `/a/{*rest}` with an empty rest, which users need not know.
fn remove_empty_wildcards(table: &mut Vec<RouteTerms>) {
    let stem = |it: &RouteTerms| Some((it.method.clone(), it.path.split_once("{*")?.0.to_owned()));
    let stems = Vec::from_iter(table.iter().filter_map(stem));
    table.retain(|it| !stems.contains(&(it.method.clone(), it.path.clone())));
}

impl<'a> Entry<'a> {
    /// Moves the routes that `part` describes out of the table.
    fn take(part: &'a str, table: &mut Vec<RouteTerms>) -> Result<Entry<'a>, String> {
        let (line, text) = part.split_once('\n').unwrap_or((part, ""));
        let (names, permission) =
            line.split_once(" | ").map_or((line, None), |(a, b)| (a, Some(b)));
        let (description, rest) = text.split_once('\n').unwrap_or((text, ""));
        let (methods, paths) = names.split_once(' ').ok_or(format!("{line} has no path"))?;
        if description.is_empty() {
            return Err(format!("{line} has no description"));
        }

        let mut routes = Vec::new();
        for path in paths.split(' ') {
            for method in methods.split(',') {
                let at = table.iter().position(|it| it.method == method && it.path == path);
                let at = at.ok_or(format!("{method} {path} is no route, or is described twice"))?;
                routes.push(table.remove(at));
            }
        }
        Ok(Entry { routes, permission, description, rest })
    }

    fn check_parameters(&self, explanations: &str) -> Result<(), String> {
        let is_explained = |name: &str| {
            ["`", "="].iter().any(|end| explanations.contains(&format!("`{name}{end}")))
        };
        for RouteTerms { path, parameters, .. } in &self.routes {
            if let Some(name) = parameters.iter().find(|name| !is_explained(name)) {
                return Err(format!("routes.txt does not explain the parameter {name} of {path}"));
            }
        }
        Ok(())
    }

    /// Consul's routes get an item of a list, and all others a section.
    fn text(&self) -> Result<String, String> {
        let Entry { description, rest, .. } = self;
        let methods = distinct(self.routes.iter().map(|it| it.method.to_string())).join(", ");
        let paths = distinct(self.routes.iter().map(|it| format!("`{}`", shown(&it.path))));
        let needs = self.by_method(|route| permission(route, self.permission))?;

        let path = &self.routes[0].path;
        if path.starts_with("/v1/") && !path.starts_with("/v1/tidings/") {
            let paths = paths.join(", ");
            return Ok(format!("\n- {methods} {paths}. {description} It needs {needs}.\n{rest}"));
        }

        let mut facts = String::new();
        if paths.len() > 1 {
            facts += &format!("- Paths: {}\n", paths.join(", "));
        }
        if self.routes.iter().any(|route| !route.parameters.is_empty()) {
            facts += &format!("- Parameters: {}\n", self.by_method(|it| Ok(parameters(it)))?);
        }
        facts += &format!("- Permission: {needs}\n");
        let title = format!("{methods} {}", paths[0]);
        Ok(format!("\n### {title}\n\n{facts}\n{description}\n{rest}"))
    }

    /// One fact for all routes if they agree, and otherwise one for each method.
    fn by_method(
        &self,
        fact: impl Fn(&RouteTerms) -> Result<String, String>,
    ) -> Result<String, String> {
        let facts = self.routes.iter().map(fact).collect::<Result<Vec<_>, _>>()?;
        if facts.iter().all(|it| *it == facts[0]) {
            return Ok(facts[0].clone());
        }
        let named =
            self.routes.iter().zip(facts).map(|(it, fact)| format!("{fact} for {}", it.method));
        Ok(distinct(named).join("; "))
    }
}

fn permission(route: &RouteTerms, of_handler: Option<&str>) -> Result<String, String> {
    let name = |resource| format!("{resource:?}").to_lowercase();
    Ok(match (route.need, of_handler) {
        (Need::ByName | Need::AnyRight, Some(words)) => words.to_owned(),
        (Need::ByName | Need::AnyRight, None) => {
            return Err(format!("routes.txt must name the permission for {}", route.path));
        }
        (_, Some(_)) => return Err(format!("the router has the permission for {}", route.path)),
        (Need::Nothing, None) => "no token".to_owned(),
        (Need::Read(resource), None) => format!("`{}` read", name(resource)),
        (Need::Write(resource), None) => format!("`{}` write", name(resource)),
        (Need::Cluster, None) => "`agent` read, and read on all nodes and services".to_owned(),
        (Need::Metrics, None) => "`agent` read, or a `metrics` token of the token file".to_owned(),
        (Need::Backup | Need::Restore, None) => "`acl` write".to_owned(),
    })
}

fn parameters(route: &RouteTerms) -> String {
    match &route.parameters[..] {
        [] => "none".to_owned(),
        names => format!("`{}`", names.join("`, `")),
    }
}

/// Turns `/a/{*key}` into `/a/KEY`.
fn shown(path: &str) -> String {
    let part = |part: &str| match part.starts_with('{') {
        true => part.trim_matches(['{', '*', '}']).to_uppercase(),
        false => part.to_owned(),
    };
    Vec::from_iter(path.split('/').map(part)).join("/")
}

fn distinct(items: impl Iterator<Item = String>) -> Vec<String> {
    items.fold(Vec::new(), |mut kept, item| {
        if !kept.contains(&item) {
            kept.push(item);
        }
        kept
    })
}

fn error_codes() -> String {
    let meaning = |code| match code {
        ErrorCode::Denied => "The token lacks a permission.",
        ErrorCode::NeedsToken => "The request needs a token.",
        ErrorCode::UnknownToken => "The agent does not know the token.",
        ErrorCode::NoQuorum => "There is no quorum. Nothing was changed.",
        ErrorCode::OutcomeUnknown => "The write may or may not take effect.",
        ErrorCode::UnknownKey => "The agent does not know the key.",
        ErrorCode::Changed => "The key is not in the version that the write has expected.",
    };
    let rows = ErrorCode::NAMES.map(|(code, name)| format!("\n| `{name}` | {} |", meaning(code)));
    format!("| code | meaning |\n|---|---|{}", rows.concat())
}
