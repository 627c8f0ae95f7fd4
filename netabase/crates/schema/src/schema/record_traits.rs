//! The requirements on a record. Each has its own trait, so that each missing derive gives exactly one error, with its own message.

/// Requires `Clone`: Netabase keeps a copy of each record until its write is committed.
#[diagnostic::on_unimplemented(
    message = "the record `{Self}` does not implement `Clone`",
    label = "add `#[derive(Clone)]` to this struct",
    note = "Netabase keeps a copy of the record until the write is committed"
)]
pub trait RecordClone: Sized {
    #[doc(hidden)]
    fn __clone_record(&self) -> Self;
}

#[diagnostic::do_not_recommend]
impl<T: Clone> RecordClone for T {
    fn __clone_record(&self) -> Self {
        self.clone()
    }
}

/// Requires `Send`, `Sync` and `Unpin`: records are used by several threads.
#[diagnostic::on_unimplemented(
    message = "the record `{Self}` must be `Send`, `Sync` and `Unpin`",
    label = "a field of this struct is not `Send`, `Sync` or `Unpin`",
    note = "replace `Rc` by `Arc`, and `Cell`, `RefCell` and raw pointers by plain values; to change a stored value, \
            write the record again"
)]
pub trait RecordSendSync: Sized {
    /// Generated code names this constant next to the struct, so that the compiler reports the error there.
    #[doc(hidden)]
    const __CHECK: () = ();
}

#[diagnostic::do_not_recommend]
impl<T: Send + Sync + Unpin> RecordSendSync for T {}

/// [`RecordSendSync`] with an unused lifetime. Generated impls use it as a higher-ranked bound: the compiler then skips
/// the impl instead of reporting the same error once for each.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "the record `{Self}` must be `Send`, `Sync` and `Unpin`",
    label = "a field of this struct is not `Send`, `Sync` or `Unpin`"
)]
pub trait RecordSendSyncFor<'a>: Send + Sync + Unpin {}

#[diagnostic::do_not_recommend]
impl<T: Send + Sync + Unpin> RecordSendSyncFor<'_> for T {}
