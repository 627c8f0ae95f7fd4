//! Serves the console, the probes and the HTTP API.

use axum::Router;
use futures::future::try_join_all;
use netabase::console::{Console, probes};
use netabase::http::Api;
use serde_json::json;
use tokio::net::TcpListener;

use crate::arguments::Serve;
use crate::failure::{Failure, Result};
use crate::session::{self, Session};

/// A client has 256 watches, and the API 1,024.
const FURTHER_CLIENTS: usize = 3;

impl Session<'_> {
    pub(crate) async fn serve(&self, serve: Serve) -> Result {
        let Serve { listen, allow_host, prefix, .. } = &serve;
        if !listen.ip().is_loopback() && allow_host.is_empty() {
            return Err(Failure::Usage(format!(
                "other machines can reach {listen}, and the console has no TLS: use an SSH tunnel, or a proxy and `--allow-host` with its name"
            )));
        }

        let console = Console::new(self.inspector.clone())?.editing(serve.edit);
        let console = allow_host.iter().fold(console, Console::allow_host);
        // A token that the user has chosen stays out of logs.
        let (query, console) = match &serve.token {
            Some(token) => (String::new(), console.with_token(token)?),
            None => (format!("?token={}", console.token()), console),
        };

        let api = if serve.api { Some(self.api(&serve, console.token()).await?) } else { None };
        let site = api.into_iter().fold(console.router(), |site, api| site.nest("/api", api));
        let site = match prefix {
            Some(prefix) => Router::new().nest(prefix, site),
            None => site,
        };

        let failed =
            || Failure::io(format!("the console cannot use {listen} (choose another address with `--listen`)"));
        let listener = TcpListener::bind(listen).await.map_err(failed())?;
        let address = listener.local_addr().map_err(failed())?;
        let host = allow_host.first().map_or(address.to_string(), |host| format!("{host}:{}", address.port()));
        let url = format!("http://{host}{}{query}", prefix.as_deref().unwrap_or("/"));
        self.options.print(&json!({"url": url}), || format!("Open {url}"))?;
        axum::serve(listener, site.merge(probes(self.inspector.clone()))).await.map_err(failed())
    }

    async fn api(&self, serve: &Serve, token: &str) -> Result<Router> {
        let mut api = Api::new(self.inspector.records().clone()).with_token(token)?.writing(serve.edit);
        for origin in &serve.allow_origin {
            api = api.allow_origin(origin)?;
        }

        let further = try_join_all((0..FURTHER_CLIENTS).map(|_| session::open(self.options))).await?;
        let further = further.iter().flatten().map(|inspector| inspector.records().clone());
        Ok(further.fold(api, Api::with_further_client).router()?)
    }
}
