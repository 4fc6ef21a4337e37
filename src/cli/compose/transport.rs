//! Lets the library `deploy` reach a server as all other commands do, with their flags and their errors.

use anyhow::Result;
use deploy::{Reply, Request, Transport};
use engines::tunnel::Socket;
use futures::future::BoxFuture;

use crate::cli::answer::{Answer, foreign};
use crate::cli::api::Api;
use crate::cli::network::plain_error;
use crate::cli::path::ApiPath;

impl Transport for Api {
    fn send<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<Reply>>> {
        Box::pin(async move {
            let Request { method, route, name, query, body, may_be_missing } = request;
            let answer = Api::send(self, method, ApiPath::named(route, name), query, body).await?;
            if may_be_missing && answer.status == 404 && !answer.is_unknown_path() {
                return Ok(None);
            }
            let Answer { url, body, .. } = answer.expect_ok()?;
            Ok(Some(Reply { url, body }))
        })
    }

    fn upgrade<'a>(
        &'a self,
        route: &'a str,
        protocol: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let connection = Api::upgrade(self, route, protocol).await.map_err(plain_error)?;
            Ok(Box::new(connection) as Box<dyn Socket>)
        })
    }

    fn invalid_reply(&self, reply: &Reply, error: serde_json::Error) -> anyhow::Error {
        foreign(&reply.url, 200, &error.to_string())
    }
}
