// The types of the npm package. `build` writes those of the records to records.d.ts.

import type { NewRecords, ReadRecords, Records } from "./records.js";

// A name below hides a type of the records with the same one. Import that from the path `records` of this package.
export type * from "./records.js";

/**
 * What a write accepts for a value of this type: also a `BigInt`, `Date`, `Map`, `Set` or `Uint8Array`. A value that cannot be stored
 * exactly is an error that names its field.
 */
export type Input<T> = unknown extends T ? unknown
    : T extends string ? T | (string extends T ? Date | Uint8Array : never)
    : T extends number ? T | bigint
    : T extends Array<infer Element> ? { [I in keyof T]: Input<T[I]> } | Collection<Element>
    : T extends object ? { [F in keyof T]: Input<T[F]> } | (string extends keyof T ? Map<unknown, Input<T[keyof T]>> : never)
    : T;

type Collection<Element> =
    | Set<Input<Element>>
    | (Element extends number ? Uint8Array : Element extends [infer K, infer V] ? Map<Input<K>, Input<V>> : never);

/** A JSON merge patch: objects merge, `null` removes a value, and any other one replaces it. */
export type Patch<T> = T extends unknown[] ? Input<T> : T extends object ? { [F in keyof T]?: Patch<T[F]> | null } : Input<T>;

/** How a patch changes a `Counter`, a `Set` or a `Text`. The passage to replace must occur once. */
export type Operation<T> = T extends (infer E)[]
    ? { insert?: Input<E>[]; remove?: Input<E>[] }
    : T extends number
      ? { add: number }
      : T extends string
        ? { append: string } | { replace: string; with: string }
        : never;

/** A {@link Patch} whose members may be operations. */
export type RecordPatch<T> = { [F in keyof T]?: Patch<T[F]> | Operation<T[F]> | null };

/**
 * What each call rejects with.
 *
 * ```js
 * await db.put("account", account).catch((error) => {
 *     if (error.code !== "UniqueViolation") throw error;
 *     show("This address has an account already.");
 * });
 * ```
 */
export interface NetabaseError extends Error {
    /**
     * - `InvalidCall`, `InvalidRecord`, `TooLarge`: the message names the wrong argument or field.
     * - `AlreadyExists`, `UniqueViolation`, `MissingReference`, `StillReferenced`, `NotAuthorized`: the write is refused.
     * - `CheckFailed`: the message is the error of the `check` of the record type.
     * - `LoginRefused`, `InvalidInvite`: the page needs a new token, or a new invite.
     * - `Unavailable`, `UpgradePending`, `ShutDown`: nothing was written, and a later call can succeed.
     * - `OutcomeUnknown`, `NotDurable`: the write may still take effect.
     * - `Storage`: the browser refuses the file, for example at its quota. The package opens it again.
     * - `WrongKey`, `NotEncrypted`: the `encryptionKey` is missing or wrong, or the copy was stored without one. Nothing has changed.
     * - `SchemaMismatch`, `OtherTab`: the members or another tab have other records, options or users.
     * - `Outdated`: a newer release of the app has the copy in another tab. Reload the page.
     * - `Closed`, `Failed`: this database is closed, or any other cause.
     */
    code:
        | "InvalidCall" | "InvalidRecord" | "TooLarge" | "AlreadyExists" | "UniqueViolation" | "MissingReference" | "StillReferenced"
        | "NotAuthorized" | "LoginRefused" | "InvalidInvite" | "Unavailable" | "UpgradePending" | "ShutDown" | "OutcomeUnknown"
        | "NotDurable" | "Storage" | "WrongKey" | "NotEncrypted" | "SchemaMismatch" | "OtherTab" | "Outdated" | "Closed" | "Failed"
        | "CheckFailed";
}

/** A live query or a watch continues by itself after a lost connection, and after an expired token is replaced. */
export interface StreamOptions {
    /** Ends the loop, also while it waits. So does `return()`. */
    signal?: AbortSignal;
    /** Gets each error after which it continues. Any other one ends the loop. */
    onError?: (error: NetabaseError) => void;
}

/** Replaces the range from `start` up to `end`. Positions count UTF-16 units, as those of a string do. */
export interface NetabaseTextEdit {
    start: number;
    end: number;
    text: string;
}

export interface NetabaseTextOptions {
    /**
     * Gets the first read, and then each change that this handle has not made. Apply it before you return. `value` is the new text, or
     * `null` without a record. The `edits` ascend, and all have the positions of the previous `value`, where `null` counts as empty.
     * They come from a comparison of two reads, so they can differ from the keys that others have pressed.
     *
     * While a deletion is unsent, the edits of others wait for its write. So it removes exactly the characters that the user saw.
     * If two users type the same key at one place, such as Enter, each one continues after their own. The other user's new text
     * disappears while the next key is written.
     *
     * An exception closes the handle, and goes to `onError`.
     */
    onChange: (change: { value: string | null; edits: NetabaseTextEdit[] }) => void;
    /**
     * By default `reportError`. If a write fails and is not retried, `onChange` returns to the stored text, and the error has the previous
     * `value` in `text`. Under a read rule, that also happens to unsent edits if the key has got another record.
     */
    onError?: (error: NetabaseError & { text?: string }) => void;
    /** Hides all line breaks, as an `<input>` does. Otherwise each one appears as `\n`. The field keeps its own, such as `\r\n`. */
    singleLine?: boolean;
}

/** The text of one editor. `edit`, `undo` and `redo` throw while `value` is `null`, and within `onChange`. */
export interface NetabaseText {
    /** The text with the unsent edits. `null` before the first read, without a record, and after `close`. */
    readonly value: string | null;
    /**
     * Changes `value` at once, and starts the write. Later calls for this record type wait for it. The edits can have any order, and all
     * have the positions of `value` before the call. If they overlap or do not fit, it throws `InvalidCall`, and changes nothing.
     *
     * With `continuesStep`, one `undo` reverts them together with the previous ones.
     */
    edit(edits: readonly NetabaseTextEdit[], options?: { continuesStep?: boolean }): void;
    /**
     * Reverts the last step of this handle, and keeps the edits of others. Returns the edits that the editor must apply.
     *
     * If that changes nothing, it continues with the earlier steps. If you keep your own list of steps, prevent that with `isOneStep`.
     */
    undo(options?: { isOneStep?: boolean }): NetabaseTextEdit[];
    /** Reverts the last `undo`. Returns the edits that the editor must apply. */
    redo(): NetabaseTextEdit[];
    /**
     * Holds back the edits of others, for example during a composition. `onChange` still reports `null`. Once an edit is held back, the
     * writes of this handle wait for `resume` or `close`.
     */
    pause(): void;
    /** Ends the pause, and passes the held edits to `onChange`: before it returns, or after the write of an unsent deletion. */
    resume(): void;
    /** Ends the calls of `onChange`. The unsent edits are still written, or handed to `onError`. */
    close(): void;
}

/** The name of a record type. */
export type Name = keyof Records;

/** The values in each index and filter, by its name in Rust and in camel case. */
type Indexes<N extends Name> = { [I in keyof Records[N]["indexes"] as I | CamelCase<I>]: Records[N]["indexes"][I] };

type CamelCase<S> = S extends `${infer First}_${infer Rest}` ? `${First}${Capitalize<CamelCase<Rest>>}` : S & string;

/** Which records to read, in which order, and how many. A selection whose value is `undefined`, `null` or `NaN` is an error. */
export interface Query<N extends Name, I extends keyof Indexes<N> = never> {
    /** An index or a filter. Without one, the values below are keys. */
    index?: I;
    /** The first fields of several. The values below then belong to the next field. */
    leading?: unknown;
    /** In an index of words, a text to search for. */
    equals?: Input<Part<Value<N, I>>>;
    starts_with?: string;
    from?: Input<Part<Value<N, I>>>;
    above?: Input<Part<Value<N, I>>>;
    below?: Input<Part<Value<N, I>>>;
    through?: Input<Part<Value<N, I>>>;
    /** Selects the records without a value in the index. */
    missing?: boolean;
    /** Selects the records with any of these values, in the order of their keys. */
    any_of?: Array<Input<Part<Value<N, I>>>>;
    /** Selects the records whose index refers to a record that this query of the other type selects. */
    matching?: { [T in Name]: Condition<T> }[Name];
    /** Selects the records to which a record of `type` refers in its `index`. With `query`, only the selected ones count. */
    referred_by?: { [T in Name]: { type: T; index: keyof Indexes<T>; query?: Condition<T> } }[Name];
    /** Keeps only the records that all of these select, before `limit` applies. */
    and?: Array<Condition<N>>;
    /** Keeps only the records that none of these selects. */
    and_not?: Array<Condition<N>>;
    /** Also selects the records of each of these, or without another condition only those. All come in the order of their keys. */
    or?: Array<Condition<N>>;
    /** Sorts by this index or filter instead. */
    order_by?: keyof Indexes<N>;
    /** Sorts the records that are equal in `order_by`. A `-` before a name sorts in descending order, with or without `reverse`. */
    then_by?: Array<keyof Indexes<N> | `-${keyof Indexes<N> & string}`>;
    /** Sorts the groups of `totalsBy` by this total, or those of `countBy` by their count. With `reverse`, the greatest comes first. */
    order_groups_by?: "count" | "sum" | "min" | "max";
    reverse?: boolean;
    offset?: number;
    limit?: number;
    /** The last record of the previous page. */
    after?: Records[N]["record"];
}

type Value<N extends Name, I extends keyof Indexes<N>> =
    [I] extends [never] ? Records[N]["key"] : Indexes<N>[I];

/** A value, its first fields, or one of them. */
type Part<V> = V | FirstFields<V> | (V extends Array<infer Field> ? Field : never);

type FirstFields<V> = V extends [...infer First, unknown] ? (First extends [] ? never : First | FirstFields<First>) : never;

/** An inner query only selects. An order, an `offset`, a `limit` or an `after` in it is an error. */
type Condition<N extends Name> = Query<N> | { [I in keyof Indexes<N>]: Query<N, I> }[keyof Indexes<N>];

/** The totals of an index or a filter. */
export interface Totals<V> {
    /** The number of records. */
    count: number;
    /** How many of them have a value. Divide the sum by this for the average. */
    values: number;
    /** A string for a decimal, and for an integer beyond 2^53. `null` unless the values are numbers. */
    sum: number | string | null;
    /** `null` if no record has a value, like `max`. */
    min: V | null;
    max: V | null;
}

/** A result has an only field without an array around it. */
type Shown<V> = V extends [infer Only] ? Only : V;

/** A write to a record. */
export interface Change<N extends Name> {
    key: Records[N]["key"];
    /** `null` if the record was removed, has expired, or has left the selection. */
    record: ReadRecords[N] | null;
    /** `null` if the record is new, or has entered the selection. */
    previous: ReadRecords[N] | null;
    /** Present if `record` is `null` although the record still exists. */
    has_left?: true;
    /** Pass it to `watch` to continue after this change. */
    cursor: string;
}

/** Some changes were missed, for example after a change of the member or the rights: read the records again. Later changes follow. */
export interface Missed {
    missed: true;
}

/** A value of the key field that has `#[netabase(scope)]`. */
export type ScopeKey = { [N in Name]: Part<Records[N]["key"]> }[Name];

/** How the copy of `offline` or `scoped` relates to the members. */
export interface SyncStatus {
    /** As for a scope. With `scoped`, it is the worst state of the scopes that are not denied. */
    state: "Offline" | "Syncing" | "Synced" | "Blocked";
    /** Why it is blocked. */
    reason?: string;
    /** What no member has yet: records with `scoped`, and otherwise writes. Those are `null` until a member has answered. */
    unsent: number | null;
    /** How many refused writes the app has neither retried nor dismissed. Only the copy has them, also in the state `Synced`. */
    refused?: number;
    /** Whether the copy was complete once. Until then, a missing record may exist at the members. */
    isDownloaded: boolean;
    isPaused: boolean;
    /** Whether the copy ends with the page, because of `memoryFallback`. */
    isInMemory?: boolean;
}

/** A status that the database returns. One that a page builds, such as an initial state, may omit these members. */
export type ReportedSyncStatus = SyncStatus & { refused: number; isInMemory: boolean };

/** A subscribed scope. */
export interface ScopeStatus {
    scope: ScopeKey;
    /**
     * - `Offline`: the page reaches no member.
     * - `Syncing`: the copy and a member exchange writes.
     * - `Synced`: the copy and the member have the same writes.
     * - `Denied`: the user may not read the scope. It is empty, and is downloaded when the rules allow it.
     * - `Blocked`: the exchange cannot continue now. `reason` says why, such as an expired login. Nothing is lost.
     */
    state: "Offline" | "Syncing" | "Synced" | "Denied" | "Blocked";
    reason?: string;
    /** The writes that no member has accepted yet. Several changes to one record may count once, and one may count twice. */
    unsent: number;
}

/** A write that the members have refused. The copy has returned to their state. */
export interface RefusedWrite<N extends Name> {
    /** Pass it to `retryRefusedWrite` or `dismissRefusedWrite`. */
    id: number;
    key: Records[N]["key"];
    /** The record as the copy had it, with all its unsent changes. `null` for a removal. */
    record: ReadRecords[N] | null;
    /** The name of a variant of `netabase::WriteRefusal`, such as `Denied`, `ReadOnly` or `NotAllowed`. */
    reason: string;
    /** The reason as a sentence. */
    message: string;
}

/** A record from `take` or `trash`. Keep it only in memory, since its token belongs to this release of your page. */
export interface RemovedRecord<N extends Name = Name> {
    readonly type: N;
    readonly record: ReadRecords[N];
    readonly token: string;
    /** When it was removed, like `Date.now()`, by the clock of its remover. `null` for the result of `take`. */
    readonly removedAt: number | null;
}

/** The writes of one click, which `undo` takes back together. They need a copy, and an eventually consistent type. */
export interface UndoStep extends Pick<Database, "put" | "create" | "update" | "saveChanges" | "move" | "remove" | "removeAll" | "restoreFromTrash"> {
    /**
     * Withdraws these writes, and keeps the changes of others, also those that arrive later. Returns whether that has changed a record.
     * It returns `false` for a second call, after 1,000 later steps of all tabs, and if another tab has taken over the database since the writes.
     */
    undo(): Promise<boolean>;
}

/**
 * The calls of one database for one record type take effect in their order, also without `await`.
 *
 * For each connection, one tab has the database open. If that tab is closed, crashes or is frozen, another one takes over.
 * It repeats the unfinished calls. Each repeated write counts once. Where a second run could
 * count twice or undo later writes, the call fails with the `name` `TimeoutError` instead: `putAll`, `removeAll`, and a write to an
 * eventually consistent record that is not in a copy. That write may still take effect, so read the record before you repeat it.
 *
 * Browsers may freeze tabs in the background, and keep pages for Back and Forward. Their calls and watches continue afterwards. If that
 * happens to the tab with a database without a copy, the writes in progress fail with a `TimeoutError`.
 */
export interface Database {
    /**
     * Whether the browser has agreed to keep the copy of `offline`. If it has not, it may delete the copy, including the writes
     * that no member has yet. The promise waits while the browser asks the user. Without `offline`, its value is `false`.
     */
    readonly persistent: Promise<boolean>;
    get<N extends Name>(type: N, key: Input<Records[N]["key"]>): Promise<ReadRecords[N] | null>;
    /** Stores a record. It only creates one with merged fields: change that with `update`, `saveChanges` or `bindText`. */
    put<N extends Name>(type: N, record: Input<Records[N]["record"]>): Promise<void>;
    /**
     * Stores the difference between two versions of an eventually consistent record, and keeps the changes of others. Each call counts,
     * so pass the version of your last save as `before`. It fails if the record was removed, or if a `Text` differs.
     *
     * A form that saves several times also waits for each call:
     *
     * ```js
     * let saved = await db.get("post", 7);
     * for await (const fields of edits) {
     *     const edited = { ...saved, ...fields };
     *     await db.saveChanges("post", saved, edited);
     *     saved = edited;
     * }
     * ```
     */
    saveChanges<N extends Name>(type: N, before: Input<Records[N]["record"]>, after: Input<Records[N]["record"]>): Promise<void>;
    /**
     * Stores the records whose key has none, and returns their number. A copy syncs first, or fails with `Unavailable`.
     *
     * ```js
     * const added = await db.importAll("post", JSON.parse(await file.text()));
     * ```
     */
    importAll<N extends Name>(type: N, records: Iterable<Input<Records[N]["record"]>>): Promise<number>;
    /** Stores many records, much faster than one `put` after the other. It is no transaction. */
    putAll<N extends Name>(type: N, records: Iterable<Input<Records[N]["record"]>>): Promise<void>;
    /**
     * Gives an eventually consistent record the key that the patch sets. Returns whether the record exists. If someone else changes
     * it at the same time, it also stays under its old key.
     */
    move<N extends Name>(type: N, key: Input<Records[N]["key"]>, patch: Patch<Records[N]["record"]>): Promise<boolean>;
    /** Changes the fields that the patch names, in one step. A merged field takes an {@link Operation}. Returns whether the record exists. */
    update<N extends Name>(type: N, key: Input<Records[N]["key"]>, patch: RecordPatch<Records[N]["record"]>): Promise<boolean>;
    /** Connects any editor to a field of the type `Text`. `bindText` calls it for a `<textarea>` or an `<input>`. */
    openText<N extends Name>(
        type: N,
        key: Input<Records[N]["key"]>,
        field: keyof ReadRecords[N] & string,
        options: NetabaseTextOptions,
    ): NetabaseText;
    /**
     * Keeps an element and a field of the type `Text` equal, while this user and others type. The element is read-only while there is
     * no record. Undo and redo go up to 500 steps back. Returns a function that ends the binding.
     *
     * If a write fails and is not retried, the element returns to the stored text, and the error has its previous content in `text`.
     */
    bindText<N extends Name>(
        element: HTMLTextAreaElement | HTMLInputElement,
        type: N,
        key: Input<Records[N]["key"]>,
        field: keyof ReadRecords[N] & string,
        options?: { onError?: (error: NetabaseError & { text?: string }) => void },
    ): () => void;
    /** Stores a record under a generated key, and returns it as `get` does. Leave out the key field. */
    create<N extends Name>(type: N, record: Input<NewRecords[N]>): Promise<ReadRecords[N]>;
    /** Removes the records that a query selects, a few at a time. Returns their number. */
    removeAll<N extends Name, I extends keyof Indexes<N> = never>(
        type: N,
        query: Omit<Query<N, I>, "limit">,
    ): Promise<number>;
    count<N extends Name, I extends keyof Indexes<N> = never>(type: N, query?: Query<N, I>): Promise<number>;
    /** Counts the records for each value of the first `fields` of the index, by default of the first one. */
    countBy<N extends Name, I extends keyof Indexes<N> = never>(
        type: N,
        query: Query<N, I>,
        fields?: number,
    ): Promise<Array<[value: unknown, records: number]>>;
    /** Returns the totals of the index or filter `of`, over the records that a query selects. */
    totals<N extends Name, Of extends keyof Indexes<N>, I extends keyof Indexes<N> = never>(
        type: N,
        query: Query<N, I>,
        of: Of,
    ): Promise<Totals<Shown<Indexes<N>[Of]>>>;
    /** Returns them for each value of `by`, with `null` for the records without one. `reverse`, `offset` and `limit` apply to the groups. */
    totalsBy<N extends Name, By extends keyof Indexes<N>, Of extends keyof Indexes<N>, I extends keyof Indexes<N> = never>(
        type: N,
        query: Query<N, I>,
        by: By,
        of: Of,
    ): Promise<Array<[value: Shown<Indexes<N>[By]> | null, totals: Totals<Shown<Indexes<N>[Of]>>]>>;
    /** Returns whether the record existed. */
    remove<N extends Name>(type: N, key: Input<Records[N]["key"]>): Promise<boolean>;
    /**
     * Removes an eventually consistent record, so that `restore` can undo that. Returns `null` if there is none.
     *
     * ```js
     * const removed = await db.take("post", 7); // `null` if there is none
     * undoButton.onclick = () => db.restore(removed);
     * ```
     */
    take<N extends Name>(type: N, key: Input<Records[N]["key"]>): Promise<RemovedRecord<N> | null>;
    /** Brings back a record from `take` or `trash`. Fails with `AlreadyExists` if the key has a record again. */
    restore(removed: RemovedRecord): Promise<void>;
    /**
     * Returns the removed records that a query selects, and that you can still restore. The last removal comes first, so the query
     * takes no order, start or limit. Only a type with merged fields has a trash. It keeps a record for 30 days.
     *
     * ```js
     * const [last] = await db.trash("post");
     * if (last) await db.restoreFromTrash("post", last.record.id);
     * ```
     */
    trash<N extends Name, I extends keyof Indexes<N> = never>(
        type: N,
        query?: Query<N, I>,
    ): Promise<Array<RemovedRecord<N> & { readonly removedAt: number }>>;
    /**
     * Returns a new step for an undo button.
     *
     * ```js
     * const step = db.undoStep();
     * await step.update("post", 7, { title: "Plan" });
     * await step.undo();
     * ```
     */
    undoStep(): UndoStep;
    /** Restores the record with this key from the trash. Returns whether that had one. */
    restoreFromTrash<N extends Name>(type: N, key: Input<Records[N]["key"]>): Promise<boolean>;
    query<N extends Name, I extends keyof Indexes<N> = never>(
        type: N,
        query?: Query<N, I>,
    ): Promise<Array<ReadRecords[N]>>;
    /**
     * Returns how far the copy has got with its last long fetch, for a progress bar: `done` of `total` writes, and their bytes.
     * `null` without `offline`, and if there was no such fetch.
     */
    syncProgress(): Promise<{ peer: string; done: number; total: number; bytes: number } | null>;
    /** Returns whether the copy has synced, after the earlier calls of this tab. This needs no connection. */
    syncStatus(): Promise<ReportedSyncStatus>;
    /** Yields that status, and again whenever it has changed. */
    liveSyncStatus(options?: StreamOptions): AsyncGenerator<ReportedSyncStatus, void, void>;
    /**
     * Resolves when the copy has sent its earlier writes, and has the records of a member. Fails with `Unavailable` if it stays offline or blocked.
     * It waits neither for later writes nor for denied scopes, which `scopes` shows.
     */
    synced(): Promise<void>;
    /** Closes the connection of the copy for all tabs, until `resumeSync`, or until another tab opens the copy. */
    pauseSync(): Promise<void>;
    /** Connects again, after a pause or on a new network. It replaces an open connection. */
    resumeSync(): Promise<void>;
    /**
     * Yields the records that a query selects, and again whenever they have changed. An unchanged record stays the same object,
     * unless the page has modified it.
     *
     * Each result has all writes to this record type that the page has begun. So the next one waits while such a write runs. If
     * the writes leave no time for a read, as in a loop, a result still arrives about once a second, and lacks the newest ones.
     */
    live<N extends Name, I extends keyof Indexes<N> = never>(
        type: N,
        query?: Query<N, I>,
        options?: StreamOptions,
    ): AsyncGenerator<Array<ReadRecords[N]>, void, void>;
    /** Reports the current records, and then each change. With a cursor, continues after that record or change. */
    watch<N extends Name, I extends keyof Indexes<N> = never>(
        type: N,
        query?: Omit<Query<N, I>, "limit">,
        after?: string | null,
        options?: StreamOptions,
    ): AsyncGenerator<Change<N> | Missed, void, void>;
    /**
     * Replaces the token, for example before it expires. The member uses the new one within a second. This also applies to the other
     * tabs with the same `user` or previous token. To change the user of one tab, call `close` and `connect` instead.
     *
     * Detecting a refused token takes up to 10 s. Calls that need a node wait meanwhile, and are repeated once with the next token.
     * `putAll` and `removeAll` fail with `LoginRefused` instead.
     *
     * A page that returns through Back gets a renewed token from the tabs that are still open. It loses its token if any page with the
     * same `name` has called `setToken("")` in the meantime. A copy in memory takes no token from other pages.
     */
    setToken(token: string): Promise<void>;
    /** Replaces the shared invite for all tabs, before or after it has expired. Any other copy takes its addresses. This needs no connection. */
    setInvite(invite: string): Promise<void>;
    /**
     * Adds a scope to the copy of `scoped`, for all tabs and later visits. This needs no connection. A write fails outside the
     * subscribed scopes, and in a denied one.
     */
    subscribe(scope: ScopeKey): Promise<void>;
    /** Removes a scope from the copy of `scoped`, after the members have decided about its unsent writes. This needs no connection. */
    unsubscribe(scope: ScopeKey): Promise<void>;
    /** Returns the subscribed scopes. */
    scopes(): Promise<ScopeStatus[]>;
    /** Yields the subscribed scopes, and again whenever they have changed. */
    liveScopes(options?: StreamOptions): AsyncGenerator<ScopeStatus[], void, void>;
    /** Returns the refused writes to records of this type. The copy keeps each one until you dismiss it. */
    refusedWrites<N extends Name>(type: N): Promise<Array<RefusedWrite<N>>>;
    /** Yields the refused writes to records of this type, and again whenever they have changed. */
    liveRefusedWrites<N extends Name>(type: N, options?: StreamOptions): AsyncGenerator<Array<RefusedWrite<N>>, void, void>;
    /** Makes a refused write again, and dismisses it. This undoes what others have changed in the record since. */
    retryRefusedWrite(id: number): Promise<void>;
    dismissRefusedWrite(id: number): Promise<void>;
    /**
     * Finishes the earlier writes and text edits, and closes the database in this tab. Later calls, watches and unfinished reads fail
     * with `Closed`. A `connect` with the same `name` in this page waits for it. It does not wait for a copy to sync.
     *
     * The promise never rejects: each write reports its own error. One without an answer after 15 s fails with `OutcomeUnknown`,
     * except that calls like `putAll` run to their end.
     */
    close(): Promise<void> & void; // With `void`, the clean-up of a React effect can return it.
    /**
     * Resolves with the reason when the database has closed: by `close`, by `eraseCopy`, or with `Outdated` for a newer release. That
     * is one with a later version of a record type or of this package, or with the same versions and a further type. The older tabs finish
     * their writes and close. Their calls, and their `connect`, then fail with `Outdated`. Without a copy, tabs of different releases work
     * side by side.
     *
     * If an old tab does not respond, or has the package of 0.1.4 or earlier, it keeps the copy. The `connect` of the newer release then
     * fails with `OtherTab` until the user reloads or closes that tab.
     */
    readonly closed: Promise<NetabaseError>;
}

export interface Options {
    /** The token of the application's own login. */
    token?: string;
    /**
     * The name of the database on this origin, `netabase` by default. Tabs with this name share one connection if they have the same
     * `user` or token. They also share their newest valid token. Any other tab needs its own invite.
     * Choose different names for different clusters, and for the copies of different users.
     * `connect` fails with `OtherTab` if the tab with the database lacks the copy that you ask for.
     */
    name?: string;
    /**
     * Keeps a copy of the records with `consistency = "eventual"` in the browser. The page reads and writes them without a
     * connection, and exchanges them with the members later. All tabs need the same value. A cluster with `ClientRules` refuses
     * such a copy, unless it is `scoped`.
     *
     * Let your service worker also cache the package's worker and WebAssembly file: a tab loads them again after a
     * freeze, or after Back.
     */
    offline?: boolean;
    /**
     * Like `offline`, but the copy has only the scopes to which the page subscribes, and works with `ClientRules`. Records without a
     * scope need a connection. Give each user another `name`. The copy of a name is either scoped or not.
     */
    scoped?: boolean;
    /**
     * Keeps the copy of `offline` or `scoped` in memory if the browser stores no files, as in some private windows, in
     * WebKitGTK, or if it blocks site data. A file that is busy or damaged remains an error.
     *
     * ```js
     * const db = await connect(invite, { offline: true, memoryFallback: true }); // also with `scoped`
     * if ((await db.syncStatus()).isInMemory) show("Keep this tab open until your changes are sent.");
     * ```
     *
     * Each tab then has its own copy, subscriptions, token and pause, and each load needs a connection and a new or shared invite.
     * The copy lasts and syncs until the end of the page or `eraseCopy`, also after `close`. It cannot move to a restored cluster.
     * While it has unsent or refused writes, the browser asks before the user leaves, and `eraseCopy` fails in other tabs.
     */
    memoryFallback?: boolean;
    /**
     * Names the user of the token. The tabs of this user share their newest token that the members accept. While one is open, a
     * `connect` with this `name` fails with `OtherTab` for another user, and for none. A copy remains bound to its user.
     *
     * A copy needs this option to have a token: otherwise `connect` and `setToken` fail with `InvalidCall`. A tab without a token acts as
     * its `user`.
     */
    user?: string;
    /**
     * Lets a stored copy continue with the cluster of the invite, if that has a new id after a restore. This needs a connection.
     * The copy accepts any cluster, and uploads its writes there. Without `scoped`, it uploads all its records.
     *
     * Without this option, the database closes when the function of `connect` returns an invite for another cluster,
     * and keeps its copy. `eraseCopy` discards that.
     */
    acceptRestoredCluster?: boolean;
    /**
     * Encrypts the file of the copy with these 32 random bytes. Get them from your server at the login, or derive them from a password.
     * Do not store them in the browser. The invite in the local storage stays plain. `eraseCopy` needs no key.
     */
    encryptionKey?: Uint8Array | ArrayBuffer;
    /** Also accepts a copy with this earlier key, and gives it the `encryptionKey`. */
    previousKey?: Uint8Array | ArrayBuffer;
    /**
     * Starts the module `netabase_worker.js`, if the browser refuses its usual address: on another origin, or with Trusted Types.
     * For example, pass `() => new Worker(url, { type: "module" })`.
     */
    worker?: () => Worker;
}

/**
 * Connects to a cluster with an invite for a client. A function is called only if a new invite is needed: without a copy of
 * the records, while a copy reaches no node, and when a shared invite expires.
 * With `scoped`, pass a shared invite as a string: it replaces the previous one.
 *
 * A Content Security Policy needs `script-src 'self' 'wasm-unsafe-eval'`, and in `connect-src` the WebSocket address of
 * each node, and `'self'` for the WebAssembly file. With Trusted Types, also pass the option `worker`.
 */
export function connect(invite: string | Promise<string> | (() => Promise<string>), options?: Options): Promise<Database>;

/**
 * Deletes the copy with this `name`, also its unsent and refused writes, and closes its database in all tabs. Call it at a logout.
 *
 * ```js
 * import { eraseCopy } from "./netabase/index.js";
 *
 * async function logOut() {
 *     const { state, unsent, refused } = await db.syncStatus();
 *     const isSaved = state === "Synced" && unsent === 0 && refused === 0;
 *     if (isSaved || confirm("Some changes may exist only here. Discard them?")) await eraseCopy(`user-${userId}`);
 * }
 * ```
 */
export function eraseCopy(name?: string): Promise<void>;

/** Makes the values of a field of the Rust type `Position`. They are strings: compare them with `<`. */
export const Position: {
    /** Returns a new position between two others. A missing one stands for the start or the end of the list. */
    between(previous?: string | null, next?: string | null): string;
    /**
     * Finds a position for an item that is inserted into a sorted list, also between equal positions. `moves` has the items that
     * must make room: store their positions first, in that order.
     */
    place(list: readonly string[], index: number): { position: string; moves: Array<[index: number, position: string]> };
};
