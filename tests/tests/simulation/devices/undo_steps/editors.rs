//! The undo of an editor brings the same characters back.

use std::time::Duration;

use netabase::{Result, TextEditor};
use tokio::time::sleep;

use super::{Db, KEY, Task, also_with_a_sent_write, on_each_pair};

async fn open(db: &Db) -> Result<TextEditor> {
    Ok(db.open_text::<Task>(KEY, |task| &task.title).await?.expect("the task exists"))
}

async fn shown(editor: &mut TextEditor) -> Result<&str> {
    editor.saved().await?;
    sleep(Duration::from_secs(1)).await;
    while editor.try_changed()?.is_some() {}
    Ok(editor.text())
}

#[test]
fn an_undo_brings_back_nothing_that_someone_else_has_deleted() {
    also_with_a_sent_write(async |pair, sent| {
        pair.bob.update_record::<Task>(KEY, |task| task.title.replace_range(4..8, "bread")).await?;
        let mut editor = open(&pair.ada).await?;
        editor.replace(0..editor.text().len(), "x")?;
        editor.saved().await?;
        if sent.0 {
            pair.sync().await?;
            assert_eq!(shown(&mut editor).await?, "xbread");
        }

        editor.undo()?;
        editor.saved().await?;
        assert_eq!(pair.sync().await?.0[0].title, "Buy bread today");
        assert_eq!(shown(&mut editor).await?, "Buy bread today");
        Ok(())
    });
}

#[test]
fn a_deleted_line_returns_as_itself_after_each_redo() {
    on_each_pair(async |pair| {
        pair.bob.update_record::<Task>(KEY, |task| task.title.push_str("\ntea\nrum")).await?;
        pair.sync().await?;
        pair.bob.update_record::<Task>(KEY, |task| task.title.replace_range(16..17, "ö")).await?;

        let mut editor = open(&pair.ada).await?;
        editor.remove(14..18)?;
        for _ in 0..2 {
            assert_eq!(shown(&mut editor).await?, "Buy milk today\nrum");
            editor.undo()?;
            assert_eq!(shown(&mut editor).await?, "Buy milk today\ntea\nrum");
            editor.redo()?;
        }
        editor.saved().await?;
        // These keys share the time of a save with the undo.
        editor.undo()?;
        editor.insert(18, "!")?;
        editor.close().await?;
        assert_eq!(pair.sync().await?.0[0].title, "Buy milk today\ntöa!\nrum");
        Ok(())
    });
}

#[test]
fn text_that_two_editors_of_one_copy_have_deleted_needs_both_undos() {
    on_each_pair(async |pair| {
        let mut editors = [open(&pair.ada).await?, open(&pair.ada).await?];
        editors[0].remove(3..8)?;
        editors[1].remove(0..8)?;
        assert_eq!(shown(&mut editors[0]).await?, " today");

        editors[1].undo()?;
        assert_eq!(shown(&mut editors[1]).await?, "Buy today");
        editors[0].undo()?;
        assert_eq!(shown(&mut editors[0]).await?, "Buy milk today");
        Ok(())
    });
}
