//! Follows the hints of refused starts. Some named attributes that did not compile, or told an older program to declare a change.

use std::time::SystemTime;

use netabase::Result;
use netabase::prelude::*;

use super::{StoreFile, assert_refused, records};

/// Declares a `Post` with these attributes and further fields.
macro_rules! post {
    ($(#[$attribute:meta])* { $($fields:tt)* }) => {
        records! {
            #[derive(Default)]
            $(#[$attribute])*
            struct Post { #[netabase(key)] id: u64, $($fields)* }
        }
    };
}

/// Stores a record with the first struct. The second one must be refused with the attributes of the third one, which must start.
macro_rules! follow {
    ([$($stored:tt)*] [$($refused:tt)*] [$($corrected:tt)*]) => {{
        let file = {
            post!($($stored)*);
            StoreFile::with([Post::default()])?
        };
        {
            post!($($refused)*);
            assert_hinted(file.open::<Post>().err(), stringify!($($refused)*), stringify!($($corrected)*));
        }
        post!($($corrected)*);
        assert_eq!(file.read::<Post>()?, [Post::default()]);
    }};
    ($type:ty: ($($stored:tt)*) ($($refused:tt)*) ($($corrected:tt)*)) => {
        follow!(
            [{ #[netabase($($stored)*)] field: $type }]
            [{ #[netabase($($refused)*)] field: $type }]
            [{ #[netabase($($corrected)*)] field: $type }]
        )
    };
}

// After the macros, which it uses.
mod values;

fn attributes(text: &str) -> Vec<String> {
    let text: String = text.split_whitespace().collect();
    text.split("#[").skip(1).filter_map(|rest| Some(rest.split_once(']')?.0.to_owned())).collect()
}

/// Returns the likeliest of the alternatives in a line.
fn main_advice(line: &str) -> &str {
    let line = line.rsplit_once("Otherwise ").map_or(line, |(_, last)| last);
    line.split_once(". If ").map_or(line, |(first, _)| first)
}

/// Asserts that the main advice has exactly the attributes that are new in the corrected source.
#[track_caller]
fn assert_hinted(error: Option<Error>, refused: &str, corrected: &str) {
    let error = error.expect("the start is refused").to_string();
    let mut new = attributes(corrected);
    new.retain(|attribute| !attributes(refused).contains(attribute));
    assert_eq!(attributes(&String::from_iter(error.lines().map(main_advice))), new, "{error}");
}

#[test]
fn hints_for_fields() -> Result<()> {
    follow!([{}] [{ age: u8 }] [{ #[netabase(since = 2)] age: u8 }]);
    follow!([{ age: u8 }] [{}] [{ #[netabase(retired = 2)] #[serde(skip)] age: u8 }]);
    follow!([{ age: u8 }] [{ years: u8 }] [{ #[netabase(renamed(2, from = "age"))] years: u8 }]);
    follow!(
        [{}][#[netabase(json)]
        {}][#[netabase(json(since = 2))]
        {}]
    );
    follow!(
        [
            #[netabase(json)]
            {}
        ][{}][#[netabase(json)]
        {}]
    );
    Ok(())
}

/// Regression: the hints were `retired` and then `since`, which erased the town.
#[test]
fn one_refusal_has_all_hints_and_offers_the_rename_first() -> Result<()> {
    follow!(
        [{ #[netabase(index)] town: String, fax: u8 }]
        [{ #[netabase(index)] city: String, zip: u32 }]
        [{
            #[netabase(index)] #[netabase(renamed(2, from = "town"))] city: String,
            #[netabase(retired = 2)] #[serde(skip)] fax: u8,
            #[netabase(since = 2)] zip: u32,
        }]
    );
    follow!(
        [#[serde(rename_all = "camelCase")] { home_town: String }]
        [#[serde(rename_all = "camelCase")] { home_city: String }]
        [#[serde(rename_all = "camelCase")] { #[netabase(renamed(2, from = "home_town"))] home_city: String }]
    );
    Ok(())
}

#[test]
fn hints_for_indexes() -> Result<()> {
    follow!(String: (filter) (index(words)) (index(words, since = 2)));
    follow!(Vec<String>: (index) (filter) (index(each, retired = 2)));
    follow!(String: (index) (index(lowercase)) (index(retired = 2), index(lowercase, since = 2)));
    follow!(String: (index) (unique) (index(retired = 2), unique(since = 2)));
    follow!(u8: (index) (index(name = "by_age")) (index(retired = 2), index(name = "by_age", since = 2)));
    follow!(
        [#[netabase(index(name = "by_both", fields(name, id)))] { name: String }]
        [#[netabase(unique(name = "by_both", fields(lowercase(name), id)))] { name: String }]
        [#[netabase(
            index(name = "by_both", fields(name, id), retired = 2),
            unique(name = "by_both", fields(lowercase(name), id), since = 2)
        )] { name: String }]
    );
    Ok(())
}

#[test]
fn hints_for_references() -> Result<()> {
    follow!(Option<u64>: (filter) (references(Post)) (references(Post, since = 2)));
    follow!(Option<u64>: (index) (references(Post, clear)) (index, references(Post, clear, since = 2)));
    follow!(Option<u64>: (references(Post)) (references(Post), unique) (references(Post), unique(since = 2)));
    follow!(Option<u64>: (references(Post)) (references(Post, cascade))
        (references(Post, retired = 2), references(Post, cascade, since = 2)));
    Ok(())
}

#[test]
fn hints_keep_earlier_changes() -> Result<()> {
    follow!(String: (index) (unique(since = 2)) (index(retired = 2), unique(since = 2)));
    follow!(String: (unique(since = 2)) (unique(lowercase, since = 2))
        (unique(since = 2, retired = 3), unique(lowercase, since = 3)));
    follow!(
        [{ #[netabase(renamed(2, from = "town"))] #[netabase(index)] city: String }]
        [{ #[netabase(renamed(2, from = "town"))] #[netabase(unique)] city: String }]
        [{ #[netabase(renamed(2, from = "town"))] #[netabase(index(retired = 3), unique(since = 3))] city: String }]
    );
    Ok(())
}

#[test]
fn a_changed_index_and_a_changed_rule_hold_for_stored_records() -> Result<()> {
    let file = {
        post!({ #[netabase(index)] title: String, #[netabase(references(Post))] parent: Option<u64> });
        StoreFile::with([Post::default(), Post { id: 1, title: "Hello".into(), parent: Some(0) }])?
    };
    post!({
        #[netabase(index(retired = 2), index(lowercase, since = 2))] title: String,
        #[netabase(references(Post, retired = 2), references(Post, clear, since = 2))] parent: Option<u64>,
    });

    let store = file.open::<Post>()?;
    store.remove_record::<Post>(0)?;
    assert_eq!(store.query(Post::by_title("HELLO"))?, [Post { id: 1, title: "Hello".into(), parent: None }]);
    store.verify().map(drop)
}

#[test]
fn a_struct_that_is_kept_for_from_must_not_change() -> Result<()> {
    let file = {
        post!({ age: u8 });
        StoreFile::with([Post::default()])?
    };
    records! { struct PostV1 { #[netabase(key)] id: u64 } }
    post!(
        #[netabase(version = 2, from = PostV1)]
        {}
    );
    impl From<PostV1> for Post {
        fn from(PostV1 { id }: PostV1) -> Self {
            Post { id }
        }
    }

    assert_refused(file.open::<Post>(), &["`PostV1` reads the stored records: undo"]);
    Ok(())
}

#[tokio::test]
async fn an_older_program_is_told_that_it_is_older() -> Result<()> {
    records! {
        #[netabase(name = "post", version = 2, from = Post)]
        struct Newer { #[netabase(key)] id: u64, age: u8 }
    }
    post!({});
    // After a change by attribute, the client would keep working.
    impl From<Post> for Newer {
        fn from(post: Post) -> Self {
            Newer { id: post.id, age: 0 }
        }
    }
    let root = tempfile::tempdir().expect("a directory");
    let older = |name| Netabase::<Post>::start().data_dir(root.path().join(name)).listen("/ip4/127.0.0.1/tcp/0");
    let db = Netabase::<Newer>::start().data_dir(root.path().join("first")).listen("/ip4/127.0.0.1/tcp/0").await?;
    db.put_record(Newer { id: 1, age: 7 }).await?;

    let client = Netabase::<Post>::connect(db.invite(Role::Client).await?).await;
    let joined = older("second").join(db.invite(Role::Learner).await?).await;
    db.shutdown().await?;
    for refused in [client, joined, older("first").await] {
        let error = refused.map(drop).expect_err("it is refused").to_string();
        assert!(
            error.contains("this program is older")
                && !error.split("If you have deleted").take(1).any(|it| it.contains("declare")),
            "{error}"
        );
    }
    Ok(())
}

#[test]
fn a_changed_key_and_a_new_ttl_are_named() -> Result<()> {
    records! {
        struct Login { #[netabase(key)] id: u64, until: SystemTime }
        #[netabase(name = "login")]
        struct OtherKey { #[netabase(key)] id: String, until: SystemTime }
        #[netabase(name = "login", ttl = "until")]
        struct Expiring { #[netabase(key)] id: u64, until: SystemTime }
    }

    let file = StoreFile::with([Login { id: 1, until: SystemTime::UNIX_EPOCH }])?;
    let errors = [file.open::<OtherKey>().err(), file.open::<Expiring>().err()];
    let [key, ttl] = errors.map(|error| error.expect("the schema has changed").to_string());
    assert!(key.contains("a record type with another name") && ttl.contains(r#"`ttl = "until"`"#), "{key}\n{ttl}");
    Ok(())
}

#[test]
fn two_renames_are_not_crossed_or_hidden() -> Result<()> {
    let file = {
        post!({ name: String, family: String });
        StoreFile::with([Post::default()])?
    };
    {
        post!({ given: String, surname: String });
        let error = file.open::<Post>().map(drop).expect_err("it is refused").to_string();
        assert!(error.contains(r#"from = "name"))]` to its new name, `given`"#), "{error}");
    }
    post!({ city: String });
    let error = file.open::<Post>().map(drop).expect_err("it is refused").to_string();
    assert!(error.contains(r#"from = "name""#) && error.contains(r#"from = "family""#), "{error}");
    Ok(())
}
