//! The calls and the events of an editor.

use std::time::Duration;

use futures::FutureExt as _;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{ClientRules, Error, Result, Text, TextEdit, TextEditor, TextEvent};
use serde_json::json;
use tokio::time::sleep;

use super::{KEY, KINDS, Kind, Note, body, cluster_with, note, open, pause, simulate, start};

async fn events(editor: &mut TextEditor) -> Result<Vec<TextEvent>> {
    pause().await;
    std::iter::from_fn(|| editor.try_changed().transpose()).collect()
}

fn type_key(editor: &mut TextEditor, key: char) -> Result<()> {
    editor.replace(editor.selection(), &key.to_string())
}

/// Regression: `set` gave the box of the next line to a new one, so a tick of someone else landed there.
#[test]
fn a_tick_and_an_appended_word_stay_in_their_lines() {
    simulate(async |_| {
        for kind in KINDS {
            let cluster = cluster_with("- [ ] milk\n- [ ] pay rent\n").await?;
            let ada = start(&cluster, kind, &Device::default()).await?;
            let bob = start(&cluster, Kind::Device, &Device::default()).await?;
            let mut hers = open(&ada).await?;
            let mut his = open(&bob).await?;

            bob.pause_sync()?;
            hers.set_cursor(10)?;
            for key in "\n- [ ] call mum".chars() {
                type_key(&mut hers, key)?;
                hers.saved().await?;
            }
            his.replace(14..15, "x")?;
            his.insert(10, ", 2 l")?;
            his.close().await?;
            bob.resume_sync()?;

            events(&mut hers).await?;
            assert_eq!(hers.text(), "- [ ] milk, 2 l\n- [ ] call mum\n- [x] pay rent\n", "{kind:?}");
            assert!(hers.text()[..hers.cursor()].ends_with("call mum"));
            assert_eq!(body(&bob).await?.as_deref(), Some(hers.text()));
        }
        Ok(())
    });
}

/// Regression: a cancelled save of an emptied text left the app with a wrong base, and its next saves stored only their own keys.
#[test]
fn a_cancelled_wait_and_a_dropped_editor_lose_nothing() {
    simulate(async |_| {
        for kind in KINDS {
            let cluster = cluster_with("Agenda.").await?;
            let db = start(&cluster, kind, &Device::default()).await?;
            let mut editor = open(&db).await?;

            editor.remove(0..7)?;
            while body(&db).await?.as_deref() != Some("") {
                drop(editor.saved().now_or_never());
                drop(editor.changed().now_or_never());
                sleep(Duration::from_millis(1)).await;
            }
            editor.undo()?;
            editor.insert(7, " Go.")?;
            drop(editor);

            pause().await;
            assert_eq!(body(&cluster.node(0)).await?.as_deref(), Some("Agenda. Go."), "{kind:?}");
        }
        Ok(())
    });
}

#[test]
fn edits_of_others_have_their_true_positions_and_no_undo_reaches_them() {
    simulate(async |_| {
        for kind in KINDS {
            let cluster = cluster_with("aaaa").await?;
            let db = start(&cluster, kind, &Device::default()).await?;
            let mut editor = open(&db).await?;
            editor.insert(4, "bb")?;
            editor.saved().await?;
            pause().await;
            editor.select(2..3)?;

            // No comparison shows which "a" is new.
            let others =
                |note: &mut Note| [(5, "-"), (1, "a")].into_iter().for_each(|(at, text)| note.body.insert(at, text));
            cluster.node(0).update_record::<Note>(KEY, others).await?;
            for (at, text) in [(1, "a"), (6, "-")] {
                let expected = [TextEdit { range: at..at, text: text.into() }];
                assert!(matches!(editor.changed().await?, TextEvent::Edited(edits) if edits == expected), "{kind:?}");
            }
            assert_eq!((editor.text(), editor.selection()), ("aaaaab-b", 3..4));

            assert_eq!(editor.undo()?, [TextEdit { range: 5..8, text: "-".into() }]);
            assert_eq!(editor.undo()?, []);
            editor.saved().await?;
            assert_eq!(body(&db).await?.as_deref(), Some("aaaaa-"));
            editor.redo()?;
            editor.close().await?;
            assert_eq!(body(&db).await?.as_deref(), Some("aaaaab-b"));
        }
        Ok(())
    });
}

#[test]
fn two_users_who_press_enter_at_one_place_each_get_a_line() {
    simulate(async |mut random| {
        for kind in KINDS.into_iter().cycle().take(12) {
            let cluster = cluster_with("first\nlast").await?;
            let ada = start(&cluster, kind, &Device::default()).await?;
            let bob = start(&cluster, kind, &Device::default()).await?;
            cluster.delay_messages(Duration::ZERO..Duration::from_millis(80));
            let mut editors = [open(&ada).await?, open(&bob).await?];
            editors.iter_mut().try_for_each(|editor| editor.set_cursor(5))?;

            for keys in "\nmilk".chars().zip("\nbread".chars()) {
                type_key(&mut editors[0], keys.0)?;
                type_key(&mut editors[1], keys.1)?;
                sleep(Duration::from_millis(random.below(300))).await;
                for editor in &mut editors {
                    while editor.try_changed()?.is_some() {}
                }
            }
            events(&mut editors[0]).await?;
            let text = editors[0].text();
            assert!(["first\nmilk\nbrea\nlast", "first\nbrea\nmilk\nlast"].contains(&text), "{kind:?}: {text:?}");
        }
        Ok(())
    });
}

#[test]
fn an_editor_hands_back_what_it_cannot_save_and_continues_after_an_undo() {
    simulate(async |_| {
        for kind in KINDS {
            let cluster = cluster_with("Agenda.").await?;
            let db = start(&cluster, kind, &Device::default()).await?;
            let mut editor = open(&db).await?;
            let removed = db.take_record::<Note>(KEY).await?.expect("the note exists");

            editor.insert(7, " Go.")?;
            let reported = events(&mut editor).await?;
            let [TextEvent::NotSaved { text, .. }, TextEvent::Removed, TextEvent::Edited(_)] = &reported[..] else {
                panic!("{kind:?}: {reported:?}");
            };
            assert_eq!((text.as_str(), editor.text()), ("Agenda. Go.", "Agenda."));

            db.restore_record(&removed).await?;
            assert!(matches!(editor.changed().await?, TextEvent::Returned));
            editor.insert(0, "The ")?;
            editor.saved().await?;
            assert_eq!(body(&db).await?.as_deref(), Some("The Agenda."));

            // Neither a key nor an undo reaches another record.
            editor.remove(0..4)?;
            editor.saved().await?;
            db.remove_record::<Note>(KEY).await?;
            db.put_record(note("New")).await?;
            // The task of the editor has read the new record by the second key at the latest.
            for _ in 0..2 {
                editor.insert(0, "secret")?;
                assert!(matches!(editor.saved().await, Err(Error::InvalidCall { .. })));
                pause().await;
            }
            events(&mut editor).await?;
            assert_eq!((editor.undo()?, editor.text()), (Vec::new(), "New"));
            assert_eq!(body(&db).await?.as_deref(), Some("New"));
        }
        Ok(())
    });
}

/// A type with a scope can have no rule for reads.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, netabase::NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Letter {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: netabase::Text,
}

#[test]
fn the_rules_judge_the_reads_and_the_saves_of_an_editor() {
    simulate(async |_| {
        let rules = ClientRules::<Letter, String>::new(|token| Some(token.to_owned()))
            .allow_reads_by_key::<Letter>(|user, _| user == "ada")
            .allow_writes(|_: &String, _, after: Option<&Letter>| after.is_some_and(|letter| letter.body.len() < 10));
        let cluster = Cluster::<Letter>::start(1).client_rules(rules).await?;
        cluster.node(0).put_record(Letter { id: 1, body: "Agenda.".into() }).await?;
        let stranger = cluster.client_with_token("eve").await?.json()?;
        let owner = cluster.client_with_token("ada").await?;

        let key = json!(1);
        let read = owner.json()?.read_open_text("letter", &key, "body", None).await?.expect("the letter exists");
        let edits = [TextEdit { range: 0..1, text: String::new() }];
        assert!(stranger.read_open_text("letter", &key, "body", Some(&read.characters)).await?.is_none());
        assert!(
            stranger
                .save_open_text(
                    "letter",
                    &key,
                    "body",
                    &read.characters,
                    netabase::PageSave { edits: edits.to_vec(), ..Default::default() }
                )
                .await
                .is_err()
        );

        let mut editor = owner.open_text::<Letter>(1, |letter| &letter.body).await?.expect("the letter exists");
        editor.insert(7, " Too long.")?;
        assert!(matches!(editor.saved().await, Err(Error::NotAuthorized { .. })));
        assert_eq!(editor.text(), "Agenda. Too long.");
        events(&mut editor).await?;
        editor.insert(7, "!")?;
        editor.saved().await?;
        assert_eq!(owner.get_record::<Letter>(1).await?.expect("the letter exists").body, "Agenda.!");

        owner.set_token("eve")?;
        assert!(matches!(editor.changed().await?, TextEvent::Removed));
        Ok(())
    });
}

#[test]
fn a_client_keeps_its_keys_while_it_has_no_member() {
    simulate(async |_| {
        let mut cluster = cluster_with("Agenda.").await?;
        let db = cluster.client().await?;
        let mut editor = open(&db).await?;
        cluster.stop(0).await?;
        pause().await;

        editor.insert(7, " Go.")?;
        assert!(editor.saved().await.is_err_and(|error| !error.may_have_happened()));
        assert!(editor.has_unsaved_edits());
        cluster.restart(0).await?;
        cluster.node(0).update_record::<Note>(KEY, |note| note.body.insert(0, "The ")).await?;
        editor.changed().await?;
        editor.saved().await?;
        assert_eq!(body(&db).await?.as_deref(), Some("The Agenda. Go."));

        db.shutdown().await?;
        assert!(matches!(editor.changed().await, Err(Error::ShutDown)));
        assert!(matches!(editor.insert(0, "late"), Err(Error::ShutDown)));
        Ok(())
    });
}

#[test]
fn a_repeated_save_of_a_page_counts_once() {
    simulate(async |_| {
        let cluster = cluster_with("ab").await?;
        let page = cluster.node(0).json()?;
        let key = json!(KEY);
        let read = page.read_open_text("note", &key, "body", None).await?.expect("the note exists");

        let edits = [TextEdit { range: 1..1, text: "x".into() }];
        let once = page.request_id([7; 16]);
        once.save_open_text(
            "note",
            &key,
            "body",
            &read.characters,
            netabase::PageSave { edits: edits.to_vec(), ..Default::default() },
        )
        .await?;
        let repeated = once
            .save_open_text(
                "note",
                &key,
                "body",
                &read.characters,
                netabase::PageSave { edits: edits.to_vec(), ..Default::default() },
            )
            .await?;
        let read =
            page.read_open_text("note", &key, "body", Some(&repeated.characters)).await?.expect("the note exists");
        assert_eq!(read.text, "axb");
        Ok(())
    });
}

#[test]
fn wrong_positions_and_fields_are_refused() {
    simulate(async |_| {
        let cluster = cluster_with("Grüße").await?;
        let db = cluster.node(0);
        let mut editor = open(&db).await?;
        for at in [3, 8] {
            assert!(matches!(editor.insert(at, "x"), Err(Error::InvalidCall { .. })));
            assert!(matches!(editor.set_cursor(at), Err(Error::InvalidCall { .. })));
        }
        assert_eq!((editor.text(), editor.has_unsaved_edits()), ("Grüße", false));

        static OTHER: std::sync::LazyLock<Text> = std::sync::LazyLock::new(Text::default);
        assert!(matches!(db.open_text::<Note>(KEY, |_| &OTHER).await, Err(Error::InvalidCall { .. })));
        assert!(db.open_text::<Note>((1, 2), |note| &note.body).await?.is_none());
        Ok(())
    });
}

/// Regression: a shutdown returned `Ok` before the task of a dropped editor had saved.
#[test]
fn a_shutdown_saves_the_last_edits_or_fails() {
    simulate(async |_| {
        for kind in [Kind::Client, Kind::Copy, Kind::Device] {
            let cluster = cluster_with("Agenda.").await?;
            cluster.delay_messages(Duration::from_millis(400)..Duration::from_millis(500));
            let device = Device::default();
            let db = start(&cluster, kind, &device).await?;
            let mut editor = open(&db).await?;
            editor.insert(7, " Go")?;
            tokio::task::yield_now().await;
            editor.insert(10, ".")?;
            drop(editor);
            db.shutdown().await?;
            assert_eq!(body(&start(&cluster, kind, &device).await?).await?.as_deref(), Some("Agenda. Go."), "{kind:?}");
        }

        let mut cluster = cluster_with("Agenda.").await?;
        let db = cluster.client().await?;
        let mut editor = open(&db).await?;
        cluster.stop(0).await?;
        editor.insert(7, " Go.")?;
        assert!(db.shutdown().await.is_err());
        assert_eq!(editor.text(), "Agenda. Go.");
        Ok(())
    });
}

/// Regression: only the shutdown got the refusal, and the editor then reported the discarded edit as saved.
#[test]
fn a_save_that_is_refused_during_a_shutdown_fails_for_both_callers() {
    simulate(async |_| {
        let cluster = cluster_with("Agenda.").await?;
        let db = cluster.client().await?;
        let mut editor = open(&db).await?;
        cluster.delay_messages(Duration::from_millis(400)..Duration::from_millis(500));
        cluster.node(0).remove_record::<Note>(KEY).await?;

        editor.insert(7, " Go.")?;
        assert!(matches!(db.shutdown().await, Err(Error::InvalidCall { .. })));
        assert!(matches!(editor.saved().await, Err(Error::ShutDown)));
        Ok(())
    });
}

/// Regression: after a save with an unknown outcome, the editor dropped all keys since then.
#[test]
fn a_client_types_through_a_rolling_restart() {
    Simulation::seeds(4).run(async |mut random| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        cluster.node(0).put_record(note("")).await?;
        pause().await;
        cluster.delay_messages(Duration::from_millis(20)..Duration::from_millis(40));
        let mut editor = open(&cluster.client().await?).await?;

        let typed = String::from_iter((0..60).map(|word| format!("w{word} ")));
        let typing = async {
            for key in typed.chars() {
                type_key(&mut editor, key)?;
                sleep(Duration::from_millis(200)).await;
                editor.try_changed()?;
            }
            Result::<()>::Ok(())
        };
        let restarts = async {
            for host in 0..3 {
                sleep(Duration::from_millis(3_000 + random.below(200))).await;
                cluster.stop(host).await?;
                sleep(Duration::from_secs(10)).await;
                cluster.restart(host).await?;
            }
            Ok(())
        };
        tokio::try_join!(typing, restarts)?;

        events(&mut editor).await?;
        assert_eq!((editor.text(), body(&cluster.node(0)).await?.as_deref()), (&*typed, Some(&*typed)));
        Result::<()>::Ok(())
    });
}

/// Regression: Enter at the end of a line took the word along that had arrived there, but was not shown yet.
#[test]
fn a_new_line_takes_no_word_that_the_editor_has_not_shown() {
    simulate(async |_| {
        for has_read in [false, true] {
            let cluster = cluster_with("milk\nrum").await?;
            let db = cluster.node(0);
            let mut editor = open(&db).await?;
            db.update_record::<Note>(KEY, |note| note.body.insert(4, " 2 l")).await?;
            if has_read {
                pause().await;
            }
            editor.insert(4, "\ntea")?;
            events(&mut editor).await?;
            assert_eq!(editor.text(), "milk 2 l\ntea\nrum");
        }
        Ok(())
    });
}

/// Regression: Bob's line landed in the empty one that Ada had just begun.
#[test]
fn a_new_line_stays_out_of_one_that_someone_else_has_begun() {
    Simulation::seeds(6).run(async |_| {
        let cluster = cluster_with("milk\nrum").await?;
        let ada = start(&cluster, Kind::Device, &Device::default()).await?;
        let mut hers = open(&ada).await?;
        hers.insert(4, "\n")?;
        pause().await;
        ada.pause_sync()?;
        hers.insert(5, "tea")?;

        let mut his = open(&cluster.node(0)).await?;
        his.insert(4, "\njam")?;
        pause().await;
        ada.resume_sync()?;
        events(&mut his).await?;
        assert_eq!(his.text(), "milk\njam\ntea\nrum");
        Result::<()>::Ok(())
    });
}
