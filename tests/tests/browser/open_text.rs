//! `openText`: the checks in `tests/browser/texts.js`, and the guide's CodeMirror within its React component.

use netabase_tests::{Random, TestError};
use serde_json::json;

use super::browser::{Key, Tab};
use super::failed;
use super::site::Site;

/// Two users with a copy each, who show post 1 in the editor of the guide.
struct Users {
    site: Site,
    tabs: [Tab; 2],
}

impl Users {
    async fn open(body: &str) -> Result<Self, TestError> {
        let mut site = Site::start("app").await?;
        let post = json!({ "id": 1, "title": "", "body": body });
        site.member.json().map_err(failed)?.put_record("post", &post).await.map_err(failed)?;

        let tabs = [site.open_separate_tab()?, site.open_separate_tab()?];
        let mut users = Users { site, tabs };
        users.run_both("import(`${origin}/guide.js`).then((module) => void (self.guide = module))")?;
        users.run_both("start({ offline: true }).then(() => guide.render(db, 1))")?;
        users.expect(body)?;
        Ok(users)
    }

    fn run(&mut self, user: usize, script: &str) -> Result<(), TestError> {
        self.site.run(&self.tabs[user], script).map(drop)
    }

    fn run_both(&mut self, script: &str) -> Result<(), TestError> {
        (0..2).try_for_each(|user| self.run(user, script))
    }

    fn press(&mut self, user: usize, key: Key) -> Result<(), TestError> {
        self.site.browser.press(&self.tabs[user], &[key])
    }

    fn expect_shown(&mut self, user: usize, text: &str) -> Result<(), TestError> {
        let shown = "guide.view().state.doc.toString()";
        let text = json!(text);
        self.run(user, &format!("until(() => {shown} === {text}).catch(() => equal({shown}, {text}))"))
    }

    /// Checks both editors and both copies.
    fn expect(&mut self, stored: &str) -> Result<(), TestError> {
        (0..2).try_for_each(|user| self.expect_shown(user, &stored.replace('\r', "")))?;
        self.run_both(&format!("db.get('post', 1).then(({{ body }}) => equal(body, {}))", json!(stored)))
    }

    async fn stop(self) -> Result<(), TestError> {
        // Fails if a page has reported an error.
        self.site.page.forget_reports()?;
        self.site.stop().await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn each_call_has_its_result_with_a_copy_and_without_one() -> Result<(), TestError> {
    let (_, mut random) = Random::from_environment();
    for offline in [false, true] {
        let mut site = Site::start("app").await?;
        let tab = site.open_tab()?;
        site.run(&tab, &format!("start({{ offline: {offline} }})"))?;
        let checks =
            site.run(&tab, "import(`${origin}/texts.js`).then((module) => Object.keys(self.texts = module))")?;
        let checks: Vec<String> = serde_json::from_value(checks).map_err(failed)?;
        assert!(!checks.is_empty());
        for check in checks {
            site.run(&tab, &format!("texts.{check}(db, {})", 1 + random.below(1 << 30)))?;
        }
        site.stop().await?;
    }
    Ok(())
}

/// An editor had only `put`, so two letters that were changed in `getUsr` gave `getusrsetUsr`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a browser and a built web page: `tests/browser/run` runs it"]
async fn two_users_type_into_the_editor_of_the_guide() -> Result<(), TestError> {
    let mut users = Users::open("😀\r\ngetUsr").await?;
    users.run_both("equal(document.querySelectorAll('.cm-editor').length, 1)")?;
    users.run_both("db.pauseSync()")?;
    users.run(0, "guide.select(3, 4)")?;
    users.press(0, Key::Character('s'))?;
    users.run(1, "guide.select(6, 7)")?;
    users.press(1, Key::Character('u'))?;
    users.run_both("db.resumeSync()")?;
    users.expect("😀\r\nsetusr")?;
    users.press(0, Key::Undo)?;
    users.expect("😀\r\ngetusr")?;

    // Nobody waits for the keys of the other one.
    users.run(0, "guide.select(2, 2)")?;
    users.run(1, "guide.select(9, 9)")?;
    for (first, second) in "hello all of you".chars().zip(" returns a login".chars()) {
        users.press(0, Key::Character(first))?;
        users.press(1, Key::Character(second))?;
    }
    users.expect("😀hello all of you\r\ngetusr returns a login")?;

    let two_ranges = "guide.view().dispatch({ changes: [{ from: 0, to: 2 }, { from: 7, to: 18, insert: '!' }] })";
    users.run(0, &format!("{two_ranges}; guide.root.unmount()"))?;
    users.expect_shown(1, "hello!\ngetusr returns a login")?;

    // The undo history ends with the record.
    users.run(0, "db.remove('post', 1)")?;
    users.expect_shown(1, "")?;
    users.press(1, Key::Character('x'))?;
    users.run(0, "db.put('post', post(1, { body: 'new' }))")?;
    users.expect_shown(1, "new")?;
    users.press(1, Key::Undo)?;
    users.expect_shown(1, "new")?;
    users.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium and a built web page: `tests/browser/run` runs it"]
async fn a_composition_outlasts_the_edits_of_others_in_chromium() -> Result<(), TestError> {
    let mut users = Users::open("one two").await?;
    users.run(0, "guide.select(3, 3)")?;
    users.site.browser.chromium()?.compose(&users.tabs[0], "に")?;
    users.run(1, "guide.select(0, 0)")?;
    users.press(1, Key::Character('X'))?;
    users.expect("Xoneに two")?;

    users.site.browser.chromium()?.compose(&users.tabs[0], "にほん")?;
    users.site.browser.chromium()?.end_composition(&users.tabs[0], "日本")?;
    users.expect("Xone日本 two")?;
    users.stop().await
}
