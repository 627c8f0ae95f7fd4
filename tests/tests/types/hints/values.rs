//! Follows hints for records with values, and compares those afterwards. Some hints led back to themselves, and some only offered to
//! erase the values.

use chrono::NaiveDate;
use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Migrations, Result};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

use super::attributes;
use crate::{StoreFile, assert_refused, plain, records};

const STEP: &str = "a migration step (`Migrations::for_each`)";

/// Returns a file with one `Post` that has these fields and values.
macro_rules! stored {
    ($fields:tt => $($values:tt)*) => {{
        post!($fields);
        StoreFile::with([Post { id: 1, $($values)* }])?
    }};
}

/// The first struct must be refused with these texts and the new attributes of the second one, which must read these values.
macro_rules! release {
    ($file:ident: $refused:tt $hinted:tt $corrected:tt => $($values:tt)*) => {{
        {
            post!($refused);
            assert_offered($file.open::<Post>().err(), &$hinted, stringify!($refused), stringify!($corrected));
        }
        post!($corrected);
        assert_eq!($file.read::<Post>()?, [Post { id: 1, $($values)* }]);
        $file.open::<Post>()?.verify()?;
    }};
}

#[track_caller]
fn assert_offered(error: Option<Error>, texts: &[&str], refused: &str, corrected: &str) {
    let error = error.expect("the start is refused");
    let known = [attributes(refused), attributes(&error.to_string())].concat();
    assert!(attributes(corrected).iter().all(|attribute| known.contains(attribute)), "{error}");
    assert_refused::<()>(Err(error), texts);
}

#[test]
fn a_field_keeps_its_since_through_a_rename_and_a_new_type() -> Result<()> {
    let file = stored!({ #[netabase(since = 2)] done: u8 } => done: 5);
    release!(file: { #[netabase(since = 2)] closed: u8 } ["to its new name, `closed`. If", STEP]
        { #[netabase(since = 2)] #[netabase(renamed(3, from = "done"))] closed: u8 } => closed: 5);
    release!(file: { #[netabase(since = 2, renamed(3, from = "done"))] closed: i16 } []
        { #[netabase(since = 2, renamed(3, from = "done"))] #[netabase(retyped(4, from = u8))] closed: i16 } => closed: 5);
    Ok(())
}

#[test]
fn a_stored_version_is_not_used_again() -> Result<()> {
    let file = stored!({ #[netabase(since = 2)] age: u8, fax: u8, likes: u8 } => age: 5, fax: 6, likes: 7);
    release!(file: {
        #[netabase(since = 2)] age: u8,
        #[netabase(retired = 2)] #[serde(skip)] fax: u8,
        #[netabase(retyped(2, from = u8))] likes: u32,
        #[netabase(since = 2)] done: bool,
    } ["instead of `since = 2`", "instead of `retired = 2`", "on `likes` instead of `retyped(2, …)`", STEP] {
        #[netabase(since = 2)] age: u8,
        #[netabase(retired = 3)] #[serde(skip)] fax: u8,
        #[netabase(retyped(3, from = u8))] likes: u32,
        #[netabase(since = 3)] done: bool,
    } => age: 5, fax: 0, likes: 7, done: false);
    Ok(())
}

#[test]
fn a_wrong_attribute_is_corrected() -> Result<()> {
    let file = stored!({ town: char, likes: u32, age: u8 } => town: 'U', likes: 7, age: 5);
    release!(file: {
        #[netabase(renamed(2, from = "twon"))] city: char,
        #[netabase(retyped(2, from = u16))] likes: u64,
        #[netabase(since = 2)] age: Option<u8>,
    } ["instead of `from = \"twon\"`", "instead of `retyped(2, …)`", "the records already have `age`"] {
        #[netabase(renamed(2, from = "town"))] city: char,
        #[netabase(retyped(2, from = u32))] likes: u64,
        #[netabase(retyped(2, from = u8))] age: Option<u8>,
    } => city: 'U', likes: 7, age: Some(5));
    Ok(())
}

#[test]
fn a_new_type_is_one_attribute() -> Result<()> {
    fn convert(euros: u32) -> u64 {
        u64::from(euros) * 100
    }

    let file = stored!({ due: NaiveDate, euros: u32 } => due: NaiveDate::MAX, euros: 3);
    release!(file: { due: Option<NaiveDate>, cents: u64 } ["if `euros` was renamed to `cents`"] {
        #[netabase(retyped(2, from = NaiveDate))] due: Option<NaiveDate>,
        #[netabase(renamed(2, from = "euros"), retyped(2, from = u32, with = convert))] cents: u64,
    } => due: Some(NaiveDate::MAX), cents: 300);
    release!(file: { #[netabase(retyped(2, from = NaiveDate))] due: Option<NaiveDate> } ["put `cents: u64` back below `due`", STEP] {
        #[netabase(retyped(2, from = NaiveDate))] due: Option<NaiveDate>,
        #[netabase(renamed(2, from = "euros"), retyped(2, from = u32, with = convert), retired = 3)] #[serde(skip)] cents: u64,
    } => due: Some(NaiveDate::MAX), cents: 0);
    Ok(())
}

#[test]
fn a_new_type_may_change_the_encoding() -> Result<()> {
    fn convert(price: u32) -> Decimal {
        price.into()
    }

    let file = stored!({ price: u32 } => price: 3);
    {
        post!({ price: Decimal });
        assert_refused(file.open::<Post>(), &["retyped(2, from = u32, with = convert)", "json(since = 2)"]);
    }
    post!(#[netabase(json(since = 2))] { #[netabase(retyped(2, from = u32, with = convert))] price: Decimal });
    assert_eq!(file.read::<Post>()?, [Post { id: 1, price: 3.into() }]);
    Ok(())
}

#[test]
fn a_changed_nested_type_is_converted_in_each_field() -> Result<()> {
    mod v1 {
        crate::plain! { pub(super) struct Size { pub(super) grams: u8 } }
    }
    plain! { struct Size { grams: u32, litres: u32 } }
    fn convert(old: Option<v1::Size>) -> Option<Size> {
        old.map(|old| Size { grams: old.grams.into(), litres: 1 })
    }

    let file =
        stored!({ net: Option<v1::Size>, gross: Option<v1::Size> } => net: None, gross: Some(v1::Size { grams: 5 }));
    release!(file: { net: Option<Size>, gross: Option<Size> } ["to `net`", "to `gross`", "into a module `v1`"] {
        #[netabase(retyped(2, from = Option<v1::Size>, with = convert))] net: Option<Size>,
        #[netabase(retyped(2, from = Option<v1::Size>, with = convert))] gross: Option<Size>,
    } => net: None, gross: Some(Size { grams: 5, litres: 1 }));
    Ok(())
}

#[test]
fn a_new_newtype_becomes_transparent() -> Result<()> {
    macro_rules! with_newtypes {
        ($(#[$attribute:meta])?) => {
            #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
            $(#[$attribute])?
            struct PostId(u64);
            plain! { $(#[$attribute])? struct Email(String); }
            records! { struct Post { #[netabase(key)] id: PostId, #[netabase(references(Post))] parent: Option<PostId>, to: Vec<Email> } }
        };
    }

    let file = stored!({ #[netabase(references(Post))] parent: Option<u64>, to: Vec<String> } => parent: Some(1), to: vec!["a".into()]);
    {
        with_newtypes!();
        let error = file.open::<Post>().map(drop).expect_err("it is refused").to_string();
        assert_eq!(attributes(&error), ["serde(transparent)"; 2], "{error}");
        assert!(error.contains("to `PostId`") && error.contains("to `Email`"), "{error}");
    }
    with_newtypes!(#[serde(transparent)]);
    let post = Post { id: PostId(1), parent: Some(PostId(1)), to: vec![Email("a".into())] };
    assert_eq!(file.open::<Post>()?.query(Post::by_parent(PostId(1)))?, [post]);
    Ok(())
}

/// `transparent` would change the field that already has the newtype.
#[test]
fn a_stored_newtype_is_converted_to() -> Result<()> {
    plain! { #[derive(Default)] struct Grams(u8); }
    fn convert(grams: u8) -> Grams {
        Grams(grams)
    }

    let file = stored!({ net: Grams, gross: u8 } => net: Grams(1), gross: 2);
    release!(file: { net: Grams, gross: Grams } []
        { net: Grams, #[netabase(retyped(2, from = u8, with = convert))] gross: Grams } => net: Grams(1), gross: Grams(2));
    Ok(())
}

#[test]
fn a_new_rename_all_keeps_the_old_struct() -> Result<()> {
    records! {
        struct PostV2 { #[netabase(key)] id: u64, #[netabase(renamed(2, from = "post_code"))] zip_code: u32 }
        #[netabase(version = 3, from = PostV2, into = PostV2)]
        #[serde(rename_all = "camelCase")]
        struct Post { #[netabase(key)] id: u64, zip_code: u32 }
    }
    impl From<PostV2> for Post {
        fn from(PostV2 { id, zip_code }: PostV2) -> Self {
            Post { id, zip_code }
        }
    }
    impl From<Post> for PostV2 {
        fn from(Post { id, zip_code }: Post) -> Self {
            PostV2 { id, zip_code }
        }
    }

    let file = stored!({ #[netabase(renamed(2, from = "post_code"))] zip_code: u32 } => zip_code: 7);
    {
        post!(#[serde(rename_all = "camelCase")] { #[netabase(renamed(2, from = "post_code"))] zip_code: u32 });
        assert_refused(
            file.open::<Post>(),
            &["`rename_all`", "#[netabase(version = 3, from = PostV2, into = PostV2)]"],
        );
    }
    assert_eq!(file.read::<Post>()?, [Post { id: 1, zip_code: 7 }]);
    Ok(())
}

#[test]
fn a_new_rename_all_on_an_indexed_enum_is_converted() -> Result<()> {
    mod v1 {
        crate::plain! { #[derive(Default, netabase::NetabaseKey)] pub(super) enum State { #[default] Open, PaidBack } }
    }
    plain! { #[derive(Default, NetabaseKey)] #[serde(rename_all = "snake_case")] enum State { #[default] Open, PaidBack } }
    fn convert(old: v1::State) -> State {
        match old {
            v1::State::Open => State::Open,
            v1::State::PaidBack => State::PaidBack,
        }
    }

    let file = stored!({ #[netabase(index)] state: v1::State } => state: v1::State::PaidBack);
    release!(file: { #[netabase(index)] state: State } ["`rename_all`"]
        { #[netabase(index)] #[netabase(retyped(2, from = v1::State, with = convert))] state: State } => state: State::PaidBack);
    Ok(())
}

#[test]
fn a_step_sets_a_new_required_reference_from_a_deleted_field() -> Result<()> {
    let file = stored!({ topic: u8 } => topic: 1);
    {
        post!({ #[netabase(references(Post))] thread: u64 });
        assert_refused(file.open::<Post>(), &[&format!("or set it in {STEP}"), &format!("copy them in {STEP}")]);
    }
    post!({ #[netabase(retired = 2, moved_by = "threads")] #[serde(skip)] topic: u8, #[netabase(since = 2, references(Post))] thread: u64 });
    let steps = Migrations::<Post>::new()
        .for_each("threads", |tx, post: Post| tx.put_record(Post { thread: post.topic.into(), ..post }));

    let store = Store::open_with_migrations(&file.path, StoreKind::Redb, steps)?;
    assert_eq!(store.query(Post::by_thread(1))?, [Post { id: 1, topic: 0, thread: 1 }]);
    store.verify().map(drop)
}

#[test]
fn a_step_copies_the_records_to_a_new_key() -> Result<()> {
    post!({ slug: String });
    records! { struct Page { #[netabase(key)] slug: String } }
    #[derive(NetabaseSchema)]
    enum Site {
        #[netabase(retired, moved_by = "pages")]
        Post(Post),
        Page(Page),
    }

    let file = StoreFile::with([Post { id: 1, slug: "home".into() }])?;
    {
        records! { struct Post { #[netabase(key)] slug: String } }
        assert_refused(file.open::<Post>(), &[STEP, "`#[netabase(retired)]` on the old variant"]);
    }
    let steps = Migrations::<Site>::new().for_each("pages", |tx, post: Post| tx.put_record(Page { slug: post.slug }));
    let store = Store::open_with_migrations(&file.path, StoreKind::Redb, steps)?;
    assert_eq!(store.query(Page::all())?, [Page { slug: "home".into() }]);
    Ok(())
}

#[test]
fn no_step_is_offered_for_an_eventual_type() -> Result<()> {
    let file = {
        post!(#[netabase(consistency = "eventual")] { fax: u8 });
        StoreFile::with([Post::default()])?
    };
    post!(
        #[netabase(consistency = "eventual")]
        {}
    );
    assert_refused(file.open::<Post>(), &["copy them in your program"]);
    Ok(())
}
