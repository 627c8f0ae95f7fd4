// Access to the elements of index.html.

/**
 * @template {HTMLElement} [T=HTMLElement]
 * @param {string} selector
 * @param {ParentNode} parent
 * @returns {T}
 */
export function find(selector, parent = document) {
    return /** @type {T} */ (parent.querySelector(selector));
}

/** @param {string} selector */
export function fromTemplate(selector) {
    /** @type {HTMLTemplateElement} */
    const template = find(selector);
    return find("*", document.importNode(template.content, true));
}

/** @param {Error & {code?: string}} error */
export function report(error) {
    // Further keys would appear on the screen, but not be stored.
    if (error.code === "Outdated" || error.code === "Closed") find("main").inert = true;

    // A tab with a newer release has taken over the copy.
    if (error.code === "Outdated") find("#release").hidden = false;
    else find("#error").textContent = error.message;
}

export function clearError() {
    find("#error").textContent = "";
}
