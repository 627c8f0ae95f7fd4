//! Finds the public calls in the source of the library, and records which of them have run at which place.
//!
//! A new public method of a handle, or a new route, fails the test until a way makes the call or [`OTHER_CALLS`] lists it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;

use syn::visit::{self, Visit};
use syn::{Expr, ExprMethodCall, ImplItem, ItemImpl, Lit, Type, Visibility};

use crate::ways::Place::{self, Client, Copy, Device, Follower, Leader, Store, Tool, User};

/// The public calls that the model leaves to other tests.
const OTHER_CALLS: &[(&str, &str)] = &[
    // They return another handle.
    ("Netabase", "start connect json linearizable stale request_id inspector"),
    ("JsonRecords", "request_id fingerprint stale readable ignoring_unknown_fields"),
    ("Store", "open options open_in_browser open_with_migrations"),
    // They operate a node, a client or a device.
    ("Netabase", "shutdown peer_id status events failure metrics network sync_progress caught_up set_token"),
    ("Netabase", "set_invite erase_copy invite_of_copy sync_status sync_status_after synced pause_sync resume_sync"),
    ("Netabase", "invite shared_invite revoke remove_member move_leader upgrade_plan check_upgrade finish_upgrade"),
    ("Netabase", "forget_history backup backup_to restore audit content_hash state_hash wait_for_migrations"),
    // The tests `encryption` and `continuous_backups` check them. A quarter of the seeds here have encrypted disks.
    ("Netabase", "restore_with invite_of_encrypted_copy"),
    ("Netabase", "subscribe unsubscribe scopes refused_writes dismiss_refused_write retry_refused_write"),
    ("JsonRecords", "subscribe unsubscribe scopes refused_writes dismiss_refused_write retry_refused_write"),
    ("JsonRecords", "set_token set_invite sync_progress sync_status synced set_sync_paused record_bytes_max"),
    // They exist only in web pages. The test `browser` checks them.
    ("JsonRecords", "detects_repetitions is_merged restore_encoded undo_step undo_writes"),
    ("JsonRecords", "get_with_token read_open_text save_open_text is_login_refused numbered_request_id"),
    // It returns an editor. `year` checks that, and the simulation `editors` does so on each kind of handle.
    ("Netabase", "open_text"),
    // They need merged fields. `rules` checks them on each kind of copy.
    ("Netabase", "trash restore_from_trash"),
    ("JsonRecords", "trash restore_from_trash"),
    // The test `api::http` checks them.
    ("GET", "/trash/{type}"),
    ("POST", "/trash/{type}/{key} /move/{type}/{key}"),
    // It returns a step. `rules` checks that, and the simulation `undo_steps` has each of its calls.
    ("Netabase", "undo_step"),
    // Only the import of a SQLite file uses it. The tests of the command line check it.
    ("JsonRecords", "put_encoded"),
    // They use the DHT, which needs real sockets.
    ("Netabase", "publisher_id published_by start_providing stop_providing providers"),
    // Locks and sequences are built on updates and transactions. The simulation `locks` checks them.
    ("Netabase", "lock try_lock next_ids"),
    ("Tx", "check_lock next_ids"),
    // They use only the schema.
    ("JsonRecords", "types describe field_types generated_field example parse_key parse_query key_of as_stored"),
    ("GET", "/openapi.json"),
];

/// Returns the places that have a type of handle, or a method of HTTP.
fn places(handle: &str) -> &'static [Place] {
    match handle {
        "Store" | "StoreTx" => &[Store],
        "Netabase" | "Tx" | "Linearizable" | "Idempotent" => &[Leader, Follower, Client, User, Copy, Device],
        "JsonRecords" => &[Leader, Follower, Client, User, Copy, Device, Tool],
        "GET" | "PUT" | "POST" | "DELETE" | "PATCH" => &[Leader, Follower, Tool],
        _ => &[],
    }
}

thread_local! {
    /// All seeds of a test run on its thread.
    static COVERED: RefCell<BTreeSet<(Place, &'static str, &'static str)>> = RefCell::default();
}

/// Makes a method call, and records it by the type of its receiver.
macro_rules! covered {
    ($place:expr, $handle:ident.$method:ident $($rest:tt)*) => {
        $crate::coverage::record_method($place, &$handle, stringify!($method)).$method $($rest)*
    };
}
pub(crate) use covered;

pub(crate) fn record_method<'h, H>(place: Place, handle: &'h H, method: &'static str) -> &'h H {
    let path = std::any::type_name::<H>().split('<').next().unwrap_or_default();
    record(place, path.rsplit("::").next().unwrap_or_default(), method);
    handle
}

pub(crate) fn record(place: Place, handle: &'static str, call: &'static str) {
    COVERED.with_borrow_mut(|covered| covered.insert((place, handle, call)));
}

/// Each type with its method, and each method of HTTP with its route.
#[derive(Default)]
pub(crate) struct PublicCalls(BTreeSet<(String, String)>);

pub(crate) fn public_calls() -> PublicCalls {
    let mut calls = PublicCalls::default();
    calls.search(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../netabase/src"));
    for (handle, others) in OTHER_CALLS {
        for other in others.split(' ') {
            let existed = calls.0.remove(&((*handle).to_owned(), other.to_owned()));
            assert!(existed, "`{handle}` has no `{other}`: remove it from `OTHER_CALLS`");
        }
    }
    calls
}

/// Returns the calls that have not run at some place that has them, each with that place.
pub(crate) fn missing(calls: &PublicCalls) -> Vec<(Place, String)> {
    let covered = COVERED.with_borrow(Clone::clone);
    for (_, handle, call) in &covered {
        let is_found = calls.0.contains(&((*handle).to_owned(), (*call).to_owned()));
        assert!(is_found, "the search in the source has missed `{call}` of `{handle}`");
    }

    let mut missing = Vec::new();
    for (handle, call) in &calls.0 {
        let places = places(handle).iter().filter(|place| !covered.contains(&(**place, handle, call)));
        missing.extend(places.map(|place| (*place, format!("{handle} {call}"))));
    }
    missing
}

impl PublicCalls {
    fn search(&mut self, path: &Path) {
        // The console has routes of its own.
        if path.is_dir() && !path.ends_with("console") {
            for entry in path.read_dir().expect("the source can be read") {
                self.search(&entry.expect("the source can be read").path());
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = std::fs::read_to_string(path).expect("the source can be read");
            // Parsing all files would take seconds.
            if source.contains("pub fn") || source.contains("pub async fn") {
                self.visit_file(&syn::parse_file(&source).expect("the source compiles"));
            }
        }
    }

    /// Adds the methods of an expression such as `get(read).put(write)`.
    fn add_route(&mut self, route: &str, handlers: &Expr) {
        let method = match handlers {
            Expr::MethodCall(call) => {
                self.add_route(route, &call.receiver);
                Some(&call.method)
            }
            Expr::Call(call) => match &*call.func {
                Expr::Path(function) => function.path.get_ident(),
                _ => None,
            },
            _ => None,
        };
        let method = method.unwrap_or_else(|| panic!("the methods of `{route}` cannot be determined"));
        self.0.insert((method.to_string().to_uppercase(), route.to_owned()));
    }
}

impl Visit<'_> for PublicCalls {
    fn visit_item_impl(&mut self, block: &ItemImpl) {
        visit::visit_item_impl(self, block);
        let Type::Path(handle) = &*block.self_ty else { return };
        let handle = handle.path.segments.last().expect("a path has a segment").ident.to_string();

        for item in &block.items {
            if let ImplItem::Fn(method) = item
                && matches!(method.vis, Visibility::Public(_))
                && !places(&handle).is_empty()
            {
                self.0.insert((handle.clone(), method.sig.ident.to_string()));
            }
        }
    }

    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        visit::visit_expr_method_call(self, call);
        if call.method == "route"
            && let Some(Expr::Lit(route)) = call.args.first()
            && let Lit::Str(route) = &route.lit
        {
            self.add_route(&route.value(), &call.args[1]);
        }
    }
}
