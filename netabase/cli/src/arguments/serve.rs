//! The arguments of `serve`.

use std::net::SocketAddr;

use clap::Args;

#[derive(Args)]
pub(crate) struct Serve {
    /// The address of the console
    #[arg(long, default_value = "127.0.0.1:7400")]
    pub(crate) listen: SocketAddr,
    /// Let users create, change and remove records
    #[arg(long, conflicts_with = "dir")]
    pub(crate) edit: bool,
    /// Also serve the HTTP API under /api. Requests send the token as `Authorization: Bearer TOKEN`
    #[arg(long, conflicts_with = "dir")]
    pub(crate) api: bool,
    /// Also answer under this host name, for example behind a proxy
    #[arg(long, value_name = "HOST")]
    pub(crate) allow_host: Vec<String>,
    /// Let the pages of this origin use the HTTP API, such as `https://app.example.org`
    #[arg(long, value_name = "ORIGIN", requires = "api")]
    pub(crate) allow_origin: Vec<String>,
    /// Serve the console and the HTTP API under this path, such as /db
    #[arg(long, value_name = "PATH", value_parser = prefix)]
    pub(crate) prefix: Option<String>,
    /// The token that users need [default: a random one]
    #[arg(long, env = "NETABASE_CONSOLE_TOKEN", hide_env_values = true)]
    pub(crate) token: Option<String>,
}

fn prefix(path: &str) -> Result<String, &'static str> {
    let path = path.trim_matches('/');
    let is_name =
        |name: &str| !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
    let is_free = !["livez", "readyz"].contains(&path);
    (is_free && path.split('/').all(is_name)).then(|| format!("/{path}")).ok_or("use a path such as /db or /tools/db")
}
