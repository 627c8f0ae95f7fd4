//! The text of one editor, as pieces. The stored text, the shown one and those after each undo are selections of the same pieces:
//!
//! ```text
//! pieces    "Buy "   "oat "   "milk"   " now"   "!"
//! stored     Buy               milk      now     !     someone else has typed "!", which the app has not taken yet
//! shown      Buy      oat      milk                    step 1 has inserted "oat ", and step 2 has removed " now"
//! to save    Buy      oat      milk              !
//! ```
//! So the edits of others need no adjustment of the unsaved edits or of the history, and an undo cannot reach their pieces.

use super::characters::count;
use super::deleted::{DeletedText, Deletion, DraftSave};
use super::edit::{self, Edit};

const UNDO_STEPS_MAX: u64 = 500;

/// Numbers what one undo reverts, from 1.
type Step = u64;
/// These stand for the steps that are not in the history.
const ALWAYS: Step = 0;
const NEVER: Step = Step::MAX;

pub struct Draft {
    pieces: Vec<Piece>,
    /// The steps up to this one count. The later ones up to `last` were undone.
    done: Step,
    last: Step,
}

struct Piece {
    text: String,
    state: State,
    /// Only for text that was stored, and that a save of this editor has deleted.
    deletion: Option<Deletion>,
}

impl Piece {
    fn new(text: &str, state: State) -> Self {
        Piece { text: text.to_owned(), state, deletion: None }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct State {
    is_stored: bool,
    /// Whether it is stored after the save in progress.
    is_sent: bool,
    insertion: Step,
    removal: Step,
    news: News,
}

/// What has happened to a piece since the app has last taken the edits of others.
#[derive(Clone, Copy, PartialEq, Eq)]
enum News {
    None,
    Inserted,
    Removed,
}

const STORED: State = State { is_stored: true, is_sent: true, insertion: ALWAYS, removal: NEVER, news: News::None };

impl State {
    fn is_kept(&self, done: Step) -> bool {
        self.insertion <= done && done < self.removal
    }

    fn is_shown(&self, done: Step) -> bool {
        self.is_kept(done) && self.news != News::Inserted
    }

    fn is_to_save(&self, done: Step) -> bool {
        self.is_kept(done) && self.news != News::Removed
    }
}

impl Draft {
    pub fn new(stored: &str) -> Self {
        Draft { pieces: vec![Piece::new(stored, STORED)], done: ALWAYS, last: ALWAYS }
    }

    /// Makes an edit that fits the shown text. If it `continues_step`, one undo reverts it together with the previous one.
    pub fn edit(&mut self, Edit { range, text }: &Edit, continues_step: bool) {
        if !continues_step || self.done == ALWAYS || self.done < self.last {
            self.end_redos();
            self.done += 1;
            self.last = self.done;
        }

        let done = self.done;
        let mut start = self.cut(range.start, |state| state.is_shown(done));
        let end = self.cut(range.end, |state| state.is_shown(done));
        for piece in self.pieces[start..end].iter_mut().filter(|piece| piece.state.is_shown(done)) {
            piece.state.removal = done;
        }

        // What others have added at the end of this line stays in it.
        if range.is_empty() && text.starts_with('\n') {
            start += self.pieces[start..].iter().take_while(|piece| !piece.state.is_shown(done)).count();
        }
        let state = State { is_stored: false, is_sent: false, insertion: done, ..STORED };
        self.pieces.insert(start, Piece::new(text, state));
        self.compact();
    }

    /// Returns the edits of the shown text.
    pub fn undo(&mut self) -> Vec<Edit> {
        self.go_to_first_change((self.last.saturating_sub(UNDO_STEPS_MAX)..self.done).rev())
    }

    /// Returns the edits of the shown text.
    pub fn redo(&mut self) -> Vec<Edit> {
        self.go_to_first_change(self.done + 1..=self.last)
    }

    /// Others may have removed all that a step has inserted.
    fn go_to_first_change(&mut self, steps: impl Iterator<Item = Step>) -> Vec<Edit> {
        let before = self.done;
        for done in steps {
            self.done = done;
            let edits = self.edits(|state| state.is_shown(before), |state| state.is_shown(done));
            if let Some((first, last)) = edits.first().zip(edits.last()) {
                // One edit covers all places, so that an app cannot apply them in a wrong order.
                let range = first.range.start..last.range.end;
                let inserted: usize = edits.iter().map(|edit| edit.text.len()).sum();
                let removed: usize = edits.iter().map(|edit| edit.range.len()).sum();
                let shown = self.pieces.iter().filter(|piece| piece.state.is_shown(done));
                let shown = String::from_iter(shown.map(|piece| piece.text.as_str()));
                return vec![Edit { text: shown[range.start..range.end + inserted - removed].to_owned(), range }];
            }
        }
        Vec::new()
    }

    pub fn has_unsaved_edits(&self) -> bool {
        let differs = |state: State| state.is_stored != state.is_to_save(self.done) || state.is_stored != state.is_sent;
        self.pieces.iter().any(|piece| differs(piece.state))
    }

    /// Returns the edits of the stored text. Without `end_save`, the next call returns them again.
    ///
    /// If deleted text returns, new text waits for the next save, since its place may depend on those characters.
    pub fn begin_save(&mut self) -> DraftSave {
        let returning = self.pieces.iter().filter(|piece| piece.state.is_to_save(self.done));
        let returning = Vec::from_iter(returning.filter_map(|piece| Some((piece.deletion?, piece.text.clone()))));
        for Piece { state, deletion, .. } in &mut self.pieces {
            let must_wait = !returning.is_empty() && !state.is_stored && deletion.is_none();
            state.is_sent = state.is_to_save(self.done) && !must_wait;
        }
        DraftSave { edits: self.edits(|state| state.is_stored, |state| state.is_sent), returning }
    }

    /// `deleted` has the text that the save has deleted, or nothing if its characters are unknown.
    pub fn end_save(&mut self, deleted: &[DeletedText]) {
        let is_deleted = |state: &State| state.is_stored && !state.is_sent;
        let mut position = 0;
        let mut start = 0;
        for DeletedText { text, deletion } in deleted {
            position += text.len();
            let end = self.cut(position, is_deleted);
            let mut next = *deletion;
            for piece in self.pieces[start..end].iter_mut().filter(|piece| is_deleted(&piece.state)) {
                piece.deletion = next;
                next = next.map(|deletion| deletion.after(count(&piece.text)));
            }
            start = end;
        }

        for Piece { state, deletion, .. } in &mut self.pieces {
            state.is_stored = state.is_sent;
            deletion.take_if(|_| state.is_stored);
        }
    }

    /// Reverts the unsaved edits, as if someone else had done that.
    pub fn discard_unsaved(&mut self) {
        for Piece { state, .. } in &mut self.pieces {
            state.is_sent = state.is_stored;
            match (state.is_stored, state.is_to_save(self.done)) {
                (true, false) => *state = State { news: News::Inserted, ..STORED },
                (false, true) => state.news = News::Removed,
                _ => {}
            }
        }
    }

    /// Ends the history, so that no undo or redo brings back a part of the text so far.
    pub fn forget_steps(&mut self) {
        self.end_redos();
        self.settle_steps_up_to(self.done);
        self.done = ALWAYS;
        self.last = ALWAYS;
    }

    /// Takes edits that others have made in the stored text, while no save is in progress.
    pub fn receive(&mut self, edits: &[Edit]) {
        for Edit { range, text } in edits.iter().rev() {
            let mut start = self.cut(range.start, |state| state.is_stored);
            let end = self.cut(range.end, |state| state.is_stored);
            // The unsaved keys at this place continue the text before them, so they stay next to it. A new line does not.
            let continues = |Piece { text, state, deletion }: &&Piece| {
                !state.is_stored && deletion.is_none() && !text.starts_with('\n')
            };
            start += self.pieces[start..].iter().take_while(continues).count();

            let removed = self.pieces.get_mut(start..end).unwrap_or_default();
            for Piece { state, .. } in removed.iter_mut().filter(|piece| piece.state.is_stored) {
                let insertion = if state.is_shown(self.done) { state.insertion } else { NEVER };
                *state = State { is_stored: false, is_sent: false, insertion, news: News::Removed, ..*state };
            }
            self.pieces.insert(start, Piece::new(text, State { news: News::Inserted, ..STORED }));
        }
        self.compact();
    }

    /// Returns the edit of others at the first place that has one. The shown text has it from now on.
    pub fn take_news(&mut self) -> Vec<Edit> {
        let done = self.done;
        let is_news = |piece: &Piece| piece.state.is_shown(done) != piece.state.is_to_save(done);
        let stays = |piece: &Piece| piece.state.is_shown(done) && piece.state.is_to_save(done);
        let start = self.pieces.iter().take_while(|piece| !is_news(piece)).count();
        let end = start + self.pieces[start..].iter().take_while(|piece| !stays(piece)).count();
        let later = self.pieces.split_off(end);

        let edits = self.edits(|state| state.is_shown(done), |state| state.is_to_save(done));
        self.pieces.retain(|piece| piece.state.news != News::Removed);
        self.pieces.iter_mut().for_each(|piece| piece.state.news = News::None);
        self.pieces.extend(later);
        edits
    }

    fn edits(&self, from: impl Fn(&State) -> bool, to: impl Fn(&State) -> bool) -> Vec<Edit> {
        let mut edits = Vec::new();
        let mut position = 0;
        for Piece { text, state, .. } in &self.pieces {
            let start = position;
            if from(state) {
                position += text.len();
            }
            if from(state) != to(state) {
                edit::push(&mut edits, start..position, if to(state) { text } else { "" });
            }
        }
        edits
    }

    /// Makes a piece of the selected text end at this position. Returns the index after it.
    fn cut(&mut self, mut position: usize, is_selected: impl Fn(&State) -> bool) -> usize {
        let mut index = 0;
        while position > 0
            && let Some(piece) = self.pieces.get_mut(index)
        {
            index += 1;
            if !is_selected(&piece.state) {
                continue;
            }
            if position < piece.text.len() {
                let text = piece.text.split_off(position);
                let deletion = piece.deletion.map(|deletion| deletion.after(count(&piece.text)));
                let rest = Piece { text, state: piece.state, deletion };
                piece.text.shrink_to_fit();
                self.pieces.insert(index, rest);
                break;
            }
            position -= piece.text.len();
        }
        index
    }

    fn end_redos(&mut self) {
        let done = self.done;
        self.steps_mut().filter(|step| **step > done).for_each(|step| *step = NEVER);
    }

    fn settle_steps_up_to(&mut self, last: Step) {
        self.steps_mut().filter(|step| **step <= last).for_each(|step| *step = ALWAYS);
    }

    fn steps_mut(&mut self) -> impl Iterator<Item = &mut Step> {
        self.pieces.iter_mut().flat_map(|Piece { state, .. }| [&mut state.insertion, &mut state.removal])
    }

    /// Drops the pieces that no text can have again, and joins neighbours that are alike.
    fn compact(&mut self) {
        self.settle_steps_up_to(self.last.saturating_sub(UNDO_STEPS_MAX));
        self.pieces.retain(|Piece { text, state, .. }| {
            !text.is_empty() && (state.insertion < state.removal || state.is_stored || state.is_sent)
        });
        self.pieces.dedup_by(|next, piece| {
            let is_alike = next.state == piece.state && next.deletion.or(piece.deletion).is_none();
            if is_alike {
                piece.text.push_str(&next.text);
            }
            is_alike
        });
    }
}
