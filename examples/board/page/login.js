// The logins of this browser. They are stored, so that the page also opens offline. Each tab can have another user.

/** @typedef {{user: string, token: string, invite: string}} Login */

/** @returns {Login | null} The login of this tab. A new tab gets the newest one. */
export function currentLogin() {
    sessionStorage.user ??= localStorage.user ?? "";
    return JSON.parse(localStorage.getItem(`login/${sessionStorage.user}`) ?? "null");
}

/**
 * @param {string} user
 * @param {string} password
 */
export async function logIn(user, password) {
    const response = await post("login", `${user}\n${password}`);
    if (!response) throw new Error("A login needs a connection: try again later.");
    if (!response.ok) throw new Error(await response.text());
    const [token, invite] = (await response.text()).split("\n");
    sessionStorage.user = localStorage.user = user;
    localStorage.setItem(`login/${user}`, JSON.stringify({ user, token, invite }));
}

/** @param {Login} login Its copy remains in the browser, so that no unsent change is lost. */
export async function logOut({ user, token }) {
    localStorage.removeItem(`login/${user}`);
    await post("logout", token);
}

/** @param {Login} login Without a connection, it counts as valid. */
export async function hasExpired({ token }) {
    return (await post("user", token))?.status === 401;
}

/**
 * Returns `null` without a connection.
 *
 * @param {string} path
 * @param {string} body
 */
function post(path, body) {
    return fetch(path, { method: "POST", body, signal: AbortSignal.timeout(15_000) }).catch(() => null);
}
