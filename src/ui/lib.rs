//! The web interface. It is a client of the HTTP API, like the command line, and has no rights of its own.
//!
//! `portolan ui` and the ports of an agent each pass their requests to [`Ui::answer`], with an [`Api`].
//!
//! | module | what it does |
//! |---|---|
//! | `site` | finds the page of a request, and answers with its HTML |
//! | `logins` | the browsers that are signed in, and whether a form is one of ours |
//! | `pages` | each page asks the API, and returns a `view::Page` |
//! | `view`, `text`, `templates/` | the few parts of which all pages are made; untrusted text |
//! | `pace`, `plots` | the share of time for open pages; the figures that they have seen |
//! | `assets/` | the style, the script that keeps a page current, and Idiomorph 0.8.0 with its licence |
//!
//! # Decisions
//!
//! - **A page asks for itself again twice a second**, and gets its HTML only if that has changed. So no page has
//!   code of its own for changes, and a lost right ends a view as fast as any other change.
//! - **All pages are in one folder, and names are parameters.** Links are relative and work below any path, and
//!   no name can be mistaken for a part of a path.
//! - **Every page works without the script**, which only keeps it current.

mod api;
mod ids;
mod logins;
mod pace;
mod pages;
mod plots;
mod site;
mod text;
mod view;

pub use api::{Answer, Api, ApiError, Question};
pub use site::{FORM_BYTES_MAX, PARAMETERS, Request, Response, Ui};
pub use text::{decode_query, encode_query};
