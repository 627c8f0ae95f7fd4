//! Stores in a browser.

use super::Store;
use crate::error::Result;
use crate::schema::Schema;

impl<S: Schema> Store<S> {
    /// Opens the store with this name in a browser, or creates it. Call it in a dedicated worker.
    ///
    /// All pages of the same origin share their stores, and one worker at a time can have a store open. A write is in the
    /// store when it returns, also if the tab is killed afterwards.
    ///
    /// The user can delete the stores of a site. The browser may delete them, too, if the site was not used for a long time,
    /// unless the page has called `navigator.storage.persist()`. Those of a private window end with the window.
    ///
    /// # Cancel safety
    /// If you drop the future, the file may stay locked until the worker ends.
    ///
    /// # Errors
    /// - [`Error::DataDirectory`](crate::Error::DataDirectory) if another tab or worker has the store open, if the browser
    ///   offers no private file system (in some private windows, and in pages without HTTPS), or if the file is damaged.
    /// - [`Error::SchemaMismatch`](crate::Error::SchemaMismatch) if the store was written with an incompatible schema.
    /// - [`Error::Storage`](crate::Error::Storage) if the browser grants no more space.
    pub async fn open_in_browser(name: &str) -> Result<Self> {
        Store::options().open_in_browser(name).await
    }
}
