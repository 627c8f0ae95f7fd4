//! Serves the finished page from memory. So no request reaches another file, and a new build appears only with its own server.

use std::io;
use std::path::Path;

use axum::Router;
use axum::body::Bytes;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::routing::get;

pub(crate) fn routes(folder: &Path) -> io::Result<Router> {
    add_folder(Router::new(), folder, "/").map_err(|error| {
        io::Error::other(format!("cannot read `{}` ({error}): copy the whole folder of `run build`", folder.display()))
    })
}

fn add_folder(mut routes: Router, folder: &Path, prefix: &str) -> io::Result<Router> {
    // Vite puts a hash of the content into the names of its assets.
    let caching = if prefix == "/assets/" { "max-age=31536000, immutable" } else { "no-cache" };

    for entry in folder.read_dir()? {
        let entry = entry?;
        let address = format!("{prefix}{}", percent_encoded(entry.file_name().as_encoded_bytes()));
        if entry.path().is_dir() {
            routes = add_folder(routes, &entry.path(), &format!("{address}/"))?;
            continue;
        }

        let headers = [(CONTENT_TYPE, content_type(&address)), (CACHE_CONTROL, caching)];
        let file = get((headers, Bytes::from(std::fs::read(entry.path())?)));
        if entry.file_name() == "index.html" {
            routes = routes.route(prefix, file.clone());
        }
        routes = routes.route(&address, file);
    }
    Ok(routes)
}

/// Spells the name of a file as browsers request it.
fn percent_encoded(name: &[u8]) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"\"#%<>?`{}".contains(&byte);
    name.iter().map(|&byte| if is_plain(byte) { char::from(byte).into() } else { format!("%{byte:02X}") }).collect()
}

fn content_type(address: &str) -> &'static str {
    match address.rsplit('.').next() {
        Some("css") => "text/css",
        Some("html") => "text/html",
        Some("js") => "text/javascript",
        Some("png") => "image/png",
        Some("svg") => "image/svg+xml",
        Some("txt") => "text/plain",
        Some("wasm") => "application/wasm",
        Some("webmanifest") => "application/manifest+json",
        _ => "application/octet-stream",
    }
}
