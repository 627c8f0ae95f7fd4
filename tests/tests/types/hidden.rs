//! Fields that a program hides from its own JSON.

use netabase::Result;
use serde_json::json;

use super::{StoreFile, assert_refused, plain, records};

records! {
    #[serde(rename_all = "camelCase")]
    struct User {
        #[netabase(key)]
        id: u64,
        #[serde(skip_serializing)]
        #[netabase(store)]
        password_hash: String,
        #[serde(skip_deserializing)]
        #[netabase(store)]
        is_admin: bool,
        #[serde(skip)]
        #[netabase(store, index)]
        tenant: u32,
        #[serde(skip)]
        cache: u8,
    }

    #[netabase(name = "user")]
    #[serde(rename_all = "camelCase")]
    struct OpenUser {
        #[netabase(key)]
        id: u64,
        password_hash: String,
        is_admin: bool,
        #[netabase(index)]
        tenant: u32,
    }
}

fn user() -> User {
    User { id: 1, password_hash: "secret".into(), is_admin: true, tenant: 7, cache: 0 }
}

#[test]
fn a_field_with_store_is_stored_and_stays_hidden() -> Result<()> {
    let file = StoreFile::with([user()])?;
    assert_eq!(file.open::<User>()?.query(User::by_tenant(7))?, [user()]);
    assert_eq!(serde_json::to_value(user()).expect("it is JSON"), json!({"id": 1, "isAdmin": true}));
    // Hiding a field that is stored already is no change of the schema.
    assert_eq!(
        file.read::<OpenUser>()?,
        [OpenUser { id: 1, password_hash: "secret".into(), is_admin: true, tenant: 7 }]
    );
    Ok(())
}

#[test]
fn a_nested_field_that_is_never_written_is_refused() -> Result<()> {
    plain! {
        struct Login { name: String, #[serde(default, skip_serializing)] password: String, #[serde(skip_deserializing)] link: Option<u8> }
        #[serde(tag = "type")]
        enum Plan { Free }
    }
    records! {
        #[netabase(json)]
        struct Account { #[netabase(key)] id: u64, logins: Vec<Login> }
        /// No sample of this type exists, so only a write shows the loss.
        struct Customer { #[netabase(key)] id: u64, plan: Plan, login: Login }
    }
    assert_refused(
        StoreFile::new().open::<Account>(),
        &["`account`", "`logins.password`", "skip_serializing", "store"],
    );
    let login = Login { name: "ada".into(), password: "secret".into(), link: None };
    let written = StoreFile::new().open::<Customer>()?.put_record(Customer { id: 1, plan: Plan::Free, login });
    assert_refused(written, &["`customer`", "`login.password`", "skip_serializing"]);
    Ok(())
}
