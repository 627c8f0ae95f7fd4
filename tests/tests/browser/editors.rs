//! Users type into text areas with `bindText`. The keys come from the browser, as those of a keyboard do.

use std::collections::BTreeSet;
use std::ops::Range;

use netabase::TextEdit;
use netabase_tests::{Random, TestError};
use serde_json::json;

use super::browser::{Key, Tab};
use super::failed;
use super::site::Site;

const USERS: usize = 5;
const KEYS: usize = 2_000;
/// For so many keys, one user only reads, and one is offline.
const KEYS_OF_PERIOD: usize = 500;
/// A user types so many keys in a row.
const KEYS_OF_BURST: usize = 10;
/// 11,172 letters follow this one, so each key can have its own.
const FIRST_LETTER: char = '가';

async fn site_with_post(body: &str) -> Result<Site, TestError> {
    let site = Site::start("app").await?;
    let post = json!({ "id": 1, "title": "", "body": body });
    site.member.json().map_err(failed)?.put_record("post", &post).await.map_err(failed)?;
    Ok(site)
}

fn open_editor(site: &mut Site, has_copy: bool) -> Result<Tab, TestError> {
    let tab = site.open_separate_tab()?;
    site.run(&tab, &format!("start({{ offline: {has_copy}, worker: switched }}).then(() => editor.open(db))"))?;
    Ok(tab)
}

/// One user without a copy. The member makes the edits of the others.
struct Editor {
    site: Site,
    tab: Tab,
}

impl Editor {
    async fn open(body: &str, caret: usize) -> Result<Self, TestError> {
        let mut site = site_with_post(body).await?;
        let tab = open_editor(&mut site, false)?;
        site.run(&tab, &format!("editor.area.setSelectionRange({caret}, {caret})"))?;
        Ok(Editor { site, tab })
    }

    fn run(&mut self, script: &str) -> Result<(), TestError> {
        self.site.run(&self.tab, script).map(drop)
    }

    fn type_text(&mut self, text: &str) -> Result<(), TestError> {
        self.site.browser.press(&self.tab, &text.chars().map(Key::Character).collect::<Vec<_>>())
    }

    fn press(&mut self, key: Key, expected: &str) -> Result<(), TestError> {
        self.site.browser.press(&self.tab, &[key])?;
        self.expect(expected)
    }

    /// Checks the area and the stored text. Brackets mark the selection.
    fn expect(&mut self, expected: &str) -> Result<(), TestError> {
        let stored = json!(expected.replace(['[', ']'], ""));
        self.run(&format!("editor.shows({})", json!(expected)))?;
        self.run(&format!("db.get('post', 1).then(({{ body }}) => equal(body, {stored}))"))
    }

    async fn edit_at_member(&mut self, edits: &[(Range<usize>, &str)]) -> Result<(), TestError> {
        let records = self.site.member.json().map_err(failed)?;
        let read = records.read_open_text("post", &json!(1), "body", None).await.map_err(failed)?;
        let characters = read.expect("the post exists").characters;

        let edit = |(range, text): &(Range<usize>, &str)| TextEdit { range: range.clone(), text: (*text).to_owned() };
        let edits = Vec::from_iter(edits.iter().map(edit));
        records
            .save_open_text("post", &json!(1), "body", &characters, netabase::PageSave { edits, ..Default::default() })
            .await
            .map(drop)
            .map_err(failed)
    }

    /// Lets others make these edits, and expects a text with its selection.
    async fn receive_edits(&mut self, edits: &[(Range<usize>, &str)], expected: &str) -> Result<(), TestError> {
        self.edit_at_member(edits).await?;
        self.expect(expected)
    }
}

/// Edits on both sides of the caret selected all text between them, and the next key deleted it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn the_selection_stays_between_the_edits_of_others() -> Result<(), TestError> {
    let mut editor = Editor::open("one two three", 7).await?;
    editor.receive_edits(&[(0..0, "😀"), (13..13, "!")], "😀one two[] three!").await?;
    editor.press(Key::Character('s'), "😀one twos[] three!")?;

    editor.run("editor.area.setSelectionRange(6, 10, 'backward')")?;
    editor
        .receive_edits(&[(0..4, "😁"), (8..8, "ten "), (12..12, ","), (18..19, "")], "😁one ten [twos], three")
        .await?;
    editor.run("equal(editor.area.selectionDirection, 'backward')")?;

    let lines = (0..400).map(|number| format!("line {number}\n")).collect::<Vec<_>>().concat();
    editor
        .receive_edits(&[(0..0, &lines), (23..23, &lines)], &format!("{lines}😁one ten [twos], three{lines}"))
        .await?;
    let at = lines.len();
    let end = 2 * at + 23;
    let edits = [(0..0, "A"), (at..at + 8, ""), (at + 18..at + 23, "four"), (end..end, "Z")];
    editor.receive_edits(&edits, &format!("A{lines}ten [twos], four{lines}Z")).await?;
    editor.press(Key::Backspace, &format!("A{lines}ten [], four{lines}Z"))?;
    editor.site.stop().await
}

/// After an edit of another user, Ctrl+Z did nothing.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn undo_and_redo_change_only_the_own_edits() -> Result<(), TestError> {
    let mut editor = Editor::open("one.", 4).await?;
    editor.press(Key::Backspace, "one[]")?;
    editor.type_text(" two three")?;
    editor.expect("one two three[]")?;
    editor.receive_edits(&[(6..6, "-")], "one tw-o three[]").await?;

    editor.press(Key::Undo, "one tw-o[]")?;
    editor.press(Key::Undo, "one-[]")?;
    editor.press(Key::Undo, "one-.[]")?;
    editor.press(Key::Undo, "one-.[]")?;
    editor.receive_edits(&[(0..0, "Z")], "Zone-.[]").await?;
    editor.press(Key::Redo, "Zone-[]")?;
    editor.press(Key::Redo, "Zone tw-o[]")?;

    // A new edit ends the redo, and an undo skips an edit that others have removed.
    editor.press(Key::Character('!'), "Zone tw-o![]")?;
    editor.press(Key::Redo, "Zone tw-o![]")?;
    editor.receive_edits(&[(9..10, "")], "Zone tw-o[]").await?;
    editor.press(Key::Undo, "Zone-[]")?;
    editor.site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn an_undo_brings_back_nothing_that_someone_else_has_deleted() -> Result<(), TestError> {
    let mut editor = Editor::open("one.", 4).await?;
    let records = editor.site.member.json().map_err(failed)?;
    let key = json!(1);
    let read = records.read_open_text("post", &key, "body", None).await.map_err(failed)?.expect("the post exists");
    editor.press(Key::Backspace, "one[]")?;

    // The other user has not seen that, and also deletes the full stop.
    let edits = vec![TextEdit { range: 3..4, text: String::new() }];
    records
        .save_open_text("post", &key, "body", &read.characters, netabase::PageSave { edits, ..Default::default() })
        .await
        .map_err(failed)?;
    editor.receive_edits(&[(0..0, "Z")], "Zone[]").await?;
    editor.press(Key::Undo, "Zone[]")?;
    editor.receive_edits(&[(0..0, "Y")], "YZone[]").await?;
    editor.site.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn a_composition_outlasts_the_edits_of_others_in_chromium() -> Result<(), TestError> {
    let mut editor = Editor::open("one two", 3).await?;
    editor.site.browser.chromium()?.compose(&editor.tab, "に")?;
    editor.run("live = db.live('post'); live.next()")?;
    editor.edit_at_member(&[(0..0, "X"), (7..7, "!")]).await?;
    editor.run("live.next().then(() => db.get('post', 1))")?;

    editor.site.browser.chromium()?.compose(&editor.tab, "にほん")?;
    editor.run("editor.shows('oneにほん[] two')")?;
    editor.site.browser.chromium()?.end_composition(&editor.tab, "日本")?;
    editor.expect("Xone日本[] two!")?;
    editor.press(Key::Undo, "Xone[] two!")?;
    editor.site.stop().await
}

/// The keys whose write had failed disappeared from the area.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn keys_without_a_copy_wait_for_the_connection() -> Result<(), TestError> {
    let mut editor = Editor::open("one", 3).await?;
    editor.run("setOnline(false)")?;
    editor.type_text("s")?;
    editor.run("until(() => editor.errors.length)")?;
    editor.edit_at_member(&[(0..0, "X")]).await?;
    editor.run("setOnline(true)")?;
    editor.expect("Xones[]")?;
    editor.site.stop().await
}

/// Three users who typed in separate lines lost most of the text.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn five_users_keep_each_character_that_nobody_has_removed() -> Result<(), TestError> {
    let (_, mut random) = Random::from_environment();
    let mut site = site_with_post("").await?;
    // The first user has no copy, and stays online.
    let tabs = (0..USERS).map(|user| open_editor(&mut site, user > 0)).collect::<Result<Vec<_>, _>>()?;

    let mut letters = FIRST_LETTER..;
    let mut expected = BTreeSet::new();
    for _ in 0..KEYS / KEYS_OF_PERIOD {
        let offline = &tabs[1 + random.index(USERS - 1)];
        let pausing = random.index(USERS);
        site.run(offline, "setOnline(false)")?;
        for _ in 0..KEYS_OF_PERIOD / KEYS_OF_BURST {
            let tab = &tabs[(pausing + 1 + random.index(USERS - 1)) % USERS];
            if random.happens(400) {
                site.run(tab, &format!("editor.click({})", random.below(101)))?;
            }
            let key = |letter| match random.below(10) {
                0 => Key::Backspace,
                1 => Key::Character(' '),
                _ => {
                    expected.insert(letter);
                    Key::Character(letter)
                }
            };
            site.browser.press(tab, &letters.by_ref().take(KEYS_OF_BURST).map(key).collect::<Vec<_>>())?;
        }
        site.run(offline, "setOnline(true)")?;

        // All pause until they see the last key of each user, and so all earlier edits.
        let last_keys: String = letters.by_ref().take(USERS).collect();
        expected.extend(last_keys.chars());
        for (tab, letter) in tabs.iter().zip(last_keys.chars()) {
            site.browser.press(tab, &[Key::Character(letter)])?;
        }
        for tab in &tabs {
            site.run(tab, &format!("until(() => [...'{last_keys}'].every((it) => editor.area.value.includes(it)))"))?;
        }
    }

    let mut texts = Vec::new();
    for tab in &tabs {
        texts.push(site.run(tab, "equal(editor.errors, []); editor.area.value")?);
        let removed = site.run(tab, "editor.removed.join('')")?.to_string();
        expected.retain(|letter| !removed.contains(*letter));
    }

    let post = site.member.json().map_err(failed)?.get_record("post", &json!(1)).await.map_err(failed)?;
    let body = &post.unwrap_or_default()["body"];
    let stored = body.as_str().unwrap_or_default().chars().filter(|character| *character != ' ');
    let surplus: String = stored.filter(|letter| !expected.remove(letter)).collect();
    assert!(expected.is_empty(), "{} letters are lost: {expected:?}", expected.len());
    assert_eq!(surplus, "", "these letters were removed, or are there twice");
    assert!(texts.iter().all(|text| text == body), "the areas differ: {texts:?}");
    site.stop().await
}
