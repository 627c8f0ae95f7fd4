// Shortcuts in the forms. All pages also work without them.
"use strict";

/**
 * Selects all records of a page, or none.
 * @param {Event} event
 */
function selectAll({ target }) {
  if (!(target instanceof HTMLInputElement) || target.id !== "all") return;
  for (const box of target.form?.querySelectorAll("input") ?? []) box.checked = target.checked;
}

/**
 * Applies another order at once.
 * @param {Event} event
 */
function applyOrder({ target }) {
  if (target instanceof HTMLSelectElement && target.closest(".order")) target.form?.requestSubmit();
}

/**
 * Saves the form at Enter in a text of one line, as in any other input. Shift and Enter begin a second line.
 * @param {KeyboardEvent} event
 */
function saveAtEnter(event) {
  const { target } = event;
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  if (!(target instanceof HTMLTextAreaElement) || target.matches(".json") || target.value.includes("\n")) return;
  event.preventDefault();
  target.form?.requestSubmit();
}

document.addEventListener("change", selectAll);
document.addEventListener("change", applyOrder);
document.addEventListener("keydown", saveAtEnter);
