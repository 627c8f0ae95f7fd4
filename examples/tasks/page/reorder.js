// Moves a row with a mouse, a finger or the arrow keys.

/**
 * @param {HTMLElement} row
 * @param {HTMLElement} handle
 * @param {(rows: number) => void} move Gets how far down the row goes, or up if negative.
 */
export function makeMovable(row, handle, move) {
    handle.onkeydown = (event) => {
        if (event.key !== "ArrowUp" && event.key !== "ArrowDown") return;
        event.preventDefault();
        move(event.key === "ArrowUp" ? -1 : 1);
    };

    handle.onpointerdown = (start) => {
        if (start.button !== 0) return;
        const rows = /** @type {HTMLElement[]} */ ([...(row.parentElement?.children ?? [])]);
        let distance = 0;
        handle.setPointerCapture(start.pointerId);
        row.classList.add("dragged");

        handle.onpointermove = (event) => {
            distance = showDrag(rows, row, event.pageY - start.pageY);
        };
        handle.onpointerup = () => {
            if (distance !== 0) move(distance);
        };
        // This also follows a drag that the browser has cancelled.
        handle.onlostpointercapture = () => {
            handle.onpointermove = null;
            handle.onpointerup = null;
            row.classList.remove("dragged");
            for (const shifted of rows) shifted.style.translate = "";
        };
    };
}

/**
 * Shifts the rows that the dragged one has passed. Returns their number, which is negative upwards.
 *
 * @param {HTMLElement[]} rows
 * @param {HTMLElement} dragged
 * @param {number} pixels
 */
function showDrag(rows, dragged, pixels) {
    const top = dragged.offsetTop + pixels;
    let distance = 0;
    for (const row of rows) {
        const middle = row.offsetTop + row.offsetHeight / 2;
        let passed = 0;
        if (row.offsetTop < dragged.offsetTop && top < middle) passed = -1;
        if (row.offsetTop > dragged.offsetTop && top + dragged.offsetHeight > middle) passed = 1;

        row.style.translate = `0 ${row === dragged ? pixels : -passed * dragged.offsetHeight}px`;
        distance += passed;
    }
    return distance;
}
