//! Draws the controls of a form from a type and the inputs. They need no script: CSS hides the parts that are not chosen, and the
//! server adds the elements of lists.

use maud::{Markup, html};

use super::inputs::{ELEMENTS_MAX, Inputs, Slot, child, label, line_hint};
use super::layout::Site;
use super::model::Model;
use super::values::{json_lines, visible, whole};
use crate::schema::{ValueType, ValueTypeInternal as _};

/// A longer text gets a scroll bar.
const ROWS_MAX: usize = 20;

pub(super) struct Controls<'c> {
    pub(super) site: &'c Site,
    pub(super) model: &'c Model,
    pub(super) inputs: &'c Inputs,
    /// The path of the element that the user has just added.
    pub(super) added: Option<&'c str>,
}

impl Controls<'_> {
    pub(super) fn record(&self) -> Markup {
        let record = &self.model.record;
        if record.fields().is_empty() || self.inputs.has(Slot::Json, "") {
            return self.control(record, "");
        }
        html! {
            @for (name, of) in record.fields() {
                @let target = self.model.reference(name).and_then(|index| index.target.as_ref());
                @let note = html! {
                    @if self.model.is_key(name) { span.badge.accent { "key" } }
                    @if let Some(target) = target { a href=(self.site.type_link("records", target)) target="_blank" { "→ " (target) } }
                };
                (self.field(name, of, &child("", name), &note))
            }
        }
    }

    fn field(&self, name: &str, of: &ValueType, path: &str, note: &Markup) -> Markup {
        html! {
            div.field {
                div.label { label for=(id(path)) { (name) } code.muted { (of.name()) } (note) }
                (self.control(of, path))
            }
        }
    }

    fn control(&self, of: &ValueType, path: &str) -> Markup {
        let (inputs, is_optional) = (self.inputs, matches!(of.kind(), ValueType::Option(_)));
        html! {
            @if let Some(json) = inputs.get(Slot::Fixed, path) {
                input type="hidden" name=(Slot::Fixed.at(path)) value=(json);
                div.fixed { (whole(of, &serde_json::from_str(json).unwrap_or_default())) }
            } @else if inputs.has(Slot::Generated, path) {
                (self.kept(Slot::Generated, path))
                div.fixed { "Generated when you save" }
            } @else if is_optional || inputs.has(Slot::Omitted, path) {
                (self.kept(Slot::Omitted, path))
                div.choice.optional {
                    label {
                        input type="checkbox" name=(Slot::Some.at(path)) checked[inputs.has(Slot::Some, path)];
                        "Has a value"
                        span.none { @if inputs.has(Slot::Omitted, path) { "default" } @else { "None" } }
                    }
                    div { (self.required(of.required(), path)) }
                }
            } @else {
                (self.required(of, path))
            }
        }
    }

    fn required(&self, of: &ValueType, path: &str) -> Markup {
        let (name, text) = (Slot::Value.at(path), self.inputs.get(Slot::Value, path));
        let (id, label, focus) = (id(path), label(path), self.has_focus(path));
        html! {
            @match of.kind() {
                _ if self.inputs.has(Slot::Json, path) => (self.json(of, path)),
                ValueType::Bool => {
                    input.switch id=(id) type="checkbox" name=(name) value="true" checked[text == Some("true")] aria-label=(label);
                }
                kind if line_hint(kind).is_some() => {
                    // A control for numbers would round large ones.
                    input id=(id) name=(name) value=[text] placeholder=[line_hint(kind)] aria-label=(label) autocomplete="off" autofocus[focus];
                }
                ValueType::Text => { (self.kept(Slot::Crlf, path)) (self.text_area(Slot::Value, path, text.unwrap_or_default())) }
                ValueType::List(element) => (self.list(element, path)),
                ValueType::Struct(fields) => {
                    div.group { @for (name, of) in fields { (self.field(name, of, &child(path, name), &html! {})) } }
                }
                ValueType::Tuple(elements) => {
                    div.group {
                        @for (at, of) in elements.iter().enumerate() { (self.field(&at.to_string(), of, &child(path, at), &html! {})) }
                    }
                }
                ValueType::Enum(variants) if variants.iter().all(|(_, contents)| contents.is_none()) => {
                    select id=(id) name=(name) aria-label=(label) autofocus[focus] {
                        @for (variant, _) in variants { option value=(variant) selected[text == Some(variant)] { (variant) } }
                    }
                }
                ValueType::Enum(variants) => {
                    div.variants role="radiogroup" aria-label=(label) {
                        @for (position, (variant, contents)) in variants.iter().enumerate() {
                            div.choice {
                                label {
                                    input type="radio" name=(name) value=(variant) checked[text.map_or(position == 0, |it| it == variant)];
                                    (visible(variant))
                                }
                                @if let Some(of) = contents { div { (self.control(of, &child(path, variant))) } }
                            }
                        }
                    }
                }
                _ => (self.json(of, path)),
            }
        }
    }

    fn list(&self, element: &ValueType, path: &str) -> Markup {
        let length = self.inputs.length(path);
        html! {
            div.elements {
                input type="hidden" name=(Slot::Length.at(path)) value=(length);
                @for path in (0..length).map(|at| child(path, at)) {
                    div.element {
                        div { (self.control(element, &path)) }
                        label {
                            input type="checkbox" name=(Slot::Dropped.at(&path)) checked[self.inputs.has(Slot::Dropped, &path)];
                            "Remove"
                        }
                    }
                }
                button name="add" value=(path) disabled[length == ELEMENTS_MAX] aria-label={ "Add to " (label(path)) } { "Add" }
            }
        }
    }

    fn json(&self, of: &ValueType, path: &str) -> Markup {
        let text = self.inputs.get(Slot::Json, path).map_or_else(|| json_lines(of, &of.blank()), str::to_owned);
        html! { (self.text_area(Slot::Json, path, &text)) small { "As JSON" } }
    }

    fn text_area(&self, slot: Slot, path: &str, text: &str) -> Markup {
        let is_json = matches!(slot, Slot::Json);
        let label = if path.is_empty() { "The record".to_owned() } else { label(path) };
        html! {
            textarea.json[is_json] id=(id(path)) name=(slot.at(path)) rows=(text.split('\n').count().min(ROWS_MAX))
                aria-label=(label) spellcheck="false" autocapitalize="off" autofocus[self.has_focus(path)] {
                // A browser drops the first line break in this element.
                "\n" (text)
            }
        }
    }

    /// Sends a mark back with the form.
    fn kept(&self, slot: Slot, path: &str) -> Markup {
        html! { @if self.inputs.has(slot, path) { input type="hidden" name=(slot.at(path)) value="on"; } }
    }

    fn has_focus(&self, path: &str) -> bool {
        self.added
            .and_then(|added| path.strip_prefix(added))
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

fn id(path: &str) -> String {
    format!("field{path}")
}
