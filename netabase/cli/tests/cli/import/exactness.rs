//! An import stores what its file means, or refuses the row. It guesses nothing.

use chrono::NaiveDate;

use crate::*;

/// Accepts `1` and `2000-01-01`, and so looks like a number and like a date.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Phone<const LENGTH_MIN: usize>(String);

impl<const LENGTH_MIN: usize> TryFrom<String> for Phone<LENGTH_MIN> {
    type Error = &'static str;

    fn try_from(text: String) -> std::result::Result<Self, Self::Error> {
        let is_valid = text.len() >= LENGTH_MIN && text.chars().all(|sign| "0123456789+-() ".contains(sign));
        if is_valid { Ok(Phone(text)) } else { Err("no phone number") }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[serde(default)]
struct Person {
    #[netabase(key, generated)]
    id: u64,
    name: String,
    city: String,
    note: Option<String>,
    hours: Option<f64>,
    phone: Option<Phone<1>>,
    fax: Option<Phone<10>>,
    born: Option<NaiveDate>,
    left: Option<jiff::civil::Date>,
    wakes: Option<jiff::civil::DateTime>,
    serials: Vec<u128>,
    steps: Option<i64>,
}

struct People {
    db: Netabase<Person>,
    cli: Cli,
    _root: TempDir,
}

impl People {
    async fn start() -> Result<People> {
        let root = tempfile::tempdir()?;
        let db = start(root.path()).await?;
        Ok(People { cli: Cli::of(&db, Role::Admin).await?, db, _root: root })
    }

    /// Returns the outcome, and the stored records, which it removes.
    async fn import(&self, options: &str, input: &str) -> Result<(Outcome, Vec<Person>)> {
        let outcome = self.cli.run(format!("import --type person {options}").trim_end(), input).await?;
        let people = self.db.linearizable().query(Person::all()).await?;
        self.db.remove_records(Person::all()).await?;
        Ok((outcome, people))
    }

    async fn stored<T>(&self, options: &str, input: &str, field: fn(Person) -> T) -> Result<Vec<T>> {
        let (outcome, people) = self.import(options, input).await?;
        assert_eq!(outcome.code, Some(0), "{input}: {outcome:?}");
        Ok(people.into_iter().map(field).collect())
    }

    async fn refuses(&self, options: &str, input: &str, message: &str) -> Result {
        self.import(options, input).await?.0.assert_failure(2, message);
        Ok(())
    }

    async fn notes(&self, options: &str, input: &str, notice: &str) -> Result {
        let (outcome, _) = self.import(options, input).await?;
        outcome.assert_failure(0, notice);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checked_text_is_no_number_and_no_date() -> Result {
    let people = People::start().await?;
    let table = "id,phone,fax\n1,(2025550143),12-25-2026\n2,'+1 202 555,(202) 555-0143\n";
    let phones = people.stored("", table, |it| it.phone.zip(it.fax).map(|(phone, fax)| [phone.0, fax.0])).await?;
    assert_eq!(
        phones,
        [["(2025550143)", "12-25-2026"], ["+1 202 555", "(202) 555-0143"]].map(|it| Some(it.map(String::from)))
    );

    let table = "id,born,left\n1,1996-07-04 00:00:00.000,25.03.2026\n";
    let days = people.stored("", table, |it| format!("{:?} {:?}", it.born, it.left)).await?;
    assert_eq!(days, ["Some(1996-07-04) Some(2026-03-25)"]);
    people.refuses("", "id,left\n1,2026-03-25T10:00:00\n", "`left`: expected a date without a time").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_with_more_or_fewer_cells_is_refused() -> Result {
    let people = People::start().await?;
    people
        .refuses(
            "",
            "id,name,city,note\n1,Al,Oslo,\n2,Roe, Bo,Oslo,\n",
            "line 3: the header has 4 columns, but this row 5",
        )
        .await?;
    people.refuses("", "id,name,city,note\n2,Roe, Bo,Oslo,\n1,Al,Oslo,\n", "line 2: the header has 4 columns").await?;
    let short = "id,name,city,note,source\n3,Cy,Oslo,new,web\n4,Oslo,new,web\n";
    people.refuses("--ignore-unknown", short, "line 3: the header has 5 columns, but this row only 4").await?;

    // Some programs end each row with a separator.
    assert_eq!(people.stored("", "id,city\n1,Oslo,\n2,Rome,\n", |it| it.city).await?, ["Oslo", "Rome"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_generated_on_request() -> Result {
    let people = People::start().await?;
    people.refuses("", "name\nAl\nBo\n", "`id`: this field is missing: add it, or add `--generate-keys`").await?;
    assert_eq!(people.stored("--generate-keys", "name\nAl\nBo\n", |it| it.name).await?, ["Al", "Bo"]);
    // No generated key may replace the record of another row.
    people.refuses("--generate-keys", "id,name\n,Al\n3,Bo\n", "line 3: `id` is generated").await?;
    people.refuses("", "id,name\n0,Al\n0,Bo\n", "line 2: another row also has the placeholder").await?;

    let (outcome, _) = people.import("--dry-run", "id,name\n1,Al\n1,Bo\n").await?;
    assert_eq!(outcome.output, "Would store 2 records: 1 new, 1 replaced.\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn quotes_in_tsv_can_be_text() -> Result {
    let people = People::start().await?;
    let word = "id\tname\n1\t\"Save\" does nothing\n";
    people.refuses("", word, "add `--no-quotes`").await?;
    assert_eq!(people.stored("--no-quotes", word, |it| it.name).await?, ["\"Save\" does nothing"]);

    people.refuses("", "id\tname\n1\t\"Urgent\n2\tDoor\n3\tLamp\n", "so lines 2 to 4 are refused").await?;
    let two = "id\tname\n1\t\"Urgent\n2\tDoor\n3\tScreen 27\"\n";
    people.notes("", two, "A quoted cell in line 2 has tabs and line ends").await?;
    assert_eq!(people.stored("--no-quotes", two, |it| it.id).await?, [1, 2, 3]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_option_names_the_text_for_none() -> Result {
    let people = People::start().await?;
    let table = "id,note\n1,\\N\n2,NULL\n3,\"\"\n4,\"NULL\"\n";
    people.notes("", table, "The cell NULL, first in line 3, is kept as text").await?;
    let notes = people.stored("--null NULL", table, |it| it.note).await?;
    assert_eq!(notes, [Some("\\N"), None, Some(""), Some("NULL")].map(|note| note.map(String::from)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_numbers_decide_the_decimal_mark() -> Result {
    let people = People::start().await?;
    assert_eq!(people.stored("", "id;hours\n1;12.5\n2;2.125\n", |it| it.hours).await?, [Some(12.5), Some(2.125)]);

    let (outcome, _) = people.import("--dry-run", "id,hours\n1,1.250\n2,\"tbd, ask\"\n3,2.125\n").await?;
    outcome.assert_failure(2, "line 3: `hours`: expected a number");
    outcome.assert_failure(2, "Would store 2 records");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_match_fields_as_columns_do() -> Result {
    let people = People::start().await?;
    assert_eq!(people.stored("", r#"{"ID": 1, "City": "Oslo"}"#, |it| it.city).await?, ["Oslo"]);
    people.refuses("", r#"{"id": 1, "City": "Oslo", "CITY": "Rome"}"#, "another member also means `city`").await?;
    people.notes("--ignore-unknown", r#"{"id": 1, "town": "Oslo"}"#, "The member `town` is no field").await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_digit_and_no_offset_is_dropped() -> Result {
    let people = People::start().await?;
    for (options, input) in
        [("", format!(r#"{{"id": 1, "serials": [{}]}}"#, u128::MAX)), ("", format!("id,serials\n1,[{}]", u128::MAX))]
    {
        assert_eq!(people.stored(options, &input, |person| person.serials).await?, [[u128::MAX]]);
    }
    people.refuses("", r#"{"id": 1, "steps": 4503599627370497.5}"#, "`steps`").await?;

    let with_offset = serde_json::json!({"id": 1, "wakes": "2026-01-31T07:00:00+02:00"});
    let refusal = people.db.json()?.put_record("person", &with_offset).await.expect_err("the offset is lost");
    assert!(refusal.to_string().contains("`wakes`: expected a date and a time without an offset"), "{refusal}");
    Ok(())
}
