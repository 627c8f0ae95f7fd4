// Shows the component of the guide to text editors. `build` extracts post.jsx from the guide.

import { EditorView } from "@codemirror/view";
import { createElement, StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { Post } from "./post.jsx";

const container = document.body.appendChild(document.createElement("main"));
export const root = createRoot(container);
export const view = () => EditorView.findFromDOM(container);

export function render(db, id) {
    flushSync(() => root.render(createElement(StrictMode, null, createElement(Post, { db, id }))));
}

export function select(anchor, head) {
    view().focus();
    view().dispatch({ selection: { anchor, head } });
}
