// Helpers for the elements of the page. Texts become text nodes, never HTML.

/**
 * @param {string} selector
 * @param {ParentNode} parent
 * @returns {HTMLElement}
 */
export function find(selector, parent = document) {
    const found = parent.querySelector(selector);
    if (!(found instanceof HTMLElement)) throw new Error(`the page has no \`${selector}\``);
    return found;
}

/**
 * @param {string} tag
 * @param {object} properties
 * @param {(Node | string)[]} children
 */
export function create(tag, properties, ...children) {
    const element = Object.assign(document.createElement(tag), properties);
    element.append(...children);
    return element;
}

/** @param {string} selector That of a template. */
export function instantiate(selector) {
    const { content } = /** @type {HTMLTemplateElement} */ (find(selector));
    return find("*", document.importNode(content, true));
}

/** @param {unknown} error */
export function showError(error) {
    find("#error").textContent = error instanceof Error ? error.message : String(error);
}

/** @param {() => unknown} action Runs it, and shows why it failed. */
export async function attempt(action) {
    showError("");
    try {
        await action();
    } catch (error) {
        showError(error);
    }
}

/**
 * @param {HTMLElement} element A form.
 * @param {(fields: Record<string, string>) => unknown} submit If it fails, the form keeps its values.
 */
export function onSubmit(element, submit) {
    const form = /** @type {HTMLFormElement} */ (element);
    form.addEventListener("submit", (event) => {
        event.preventDefault();
        const fields = Object.fromEntries([...new FormData(form)].map(([name, value]) => [name, String(value)]));
        form.reset();
        attempt(async () => {
            try {
                await submit(fields);
            } catch (error) {
                for (const [name, value] of Object.entries(fields)) form[name].value = value;
                throw error;
            }
        });
    });
}
