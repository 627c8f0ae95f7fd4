// The types of the npm package. `build` appends those of the records.

/** The name of a record type. */
export type Name = keyof Records;

/** Which records to read, in which order, and how many. */
export interface Query<N extends Name, I extends keyof Records[N]["indexes"] = never> {
    /** An index or a filter. Without one, the values below are keys. */
    index?: I;
    /** The first fields of several. The values below then belong to the next field. */
    leading?: unknown;
    /** In an index of words, a text to search for. */
    equals?: Part<Value<N, I>>;
    starts_with?: string;
    from?: Part<Value<N, I>>;
    below?: Part<Value<N, I>>;
    /** Selects the records without a value in the index. */
    missing?: boolean;
    /** Keeps only the records that all of these select, before `limit` applies. */
    and?: Array<Condition<N>>;
    /** Keeps only the records that none of these selects. */
    and_not?: Array<Condition<N>>;
    reverse?: boolean;
    limit?: number;
    /** The last record of the previous page. */
    after?: Records[N]["record"];
}

type Value<N extends Name, I extends keyof Records[N]["indexes"]> =
    [I] extends [never] ? Records[N]["key"] : Records[N]["indexes"][I];

/** A value, or one of its fields. */
type Part<V> = V | (V extends Array<infer Field> ? Field : never);

type Condition<N extends Name> = Query<N> | { [I in keyof Records[N]["indexes"]]: Query<N, I> }[keyof Records[N]["indexes"]];

/** A write to a record. */
export interface Change<N extends Name> {
    key: Records[N]["key"];
    /** `null` if the record was removed, or has expired. */
    record: Records[N]["record"] | null;
    previous: Records[N]["record"] | null;
    /** Pass it to `watch` to continue after this change. */
    cursor: string;
}

/** Some changes were missed, for example after a change of the member or the rights: read the records again. Later changes follow. */
export interface Missed {
    missed: true;
}

/** A value of the key field that has `#[netabase(scope)]`. */
export type ScopeKey = { [N in Name]: Part<Records[N]["key"]> }[Name];

/** A subscribed scope. */
export interface ScopeStatus {
    scope: ScopeKey;
    /**
     * - `Offline`: no member has answered for this scope on the current connection.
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
    record: Records[N]["record"] | null;
    /** The name of a variant of `netabase::WriteRefusal`, such as `Denied`, `ReadOnly` or `NotAllowed`. */
    reason: string;
    /** The reason as a sentence. */
    message: string;
}

export interface Database {
    /**
     * Whether the browser has agreed to keep the copy of `offline`. If it has not, it may delete the copy, including the writes
     * that no member has yet. The promise waits while the browser asks the user. Without `offline`, its value is `false`.
     */
    readonly persistent: Promise<boolean>;
    get<N extends Name>(type: N, key: Records[N]["key"]): Promise<Records[N]["record"] | null>;
    /**
     * Stores a record. Pass the record as you have read it in `before`: then, in fields that merge, only your changes count, and
     * concurrent changes of others remain.
     */
    put<N extends Name>(type: N, record: Records[N]["record"], before?: Records[N]["record"] | null): Promise<void>;
    /** Stores a record under a generated key, and returns it with that key. Leave out the key field. */
    create<N extends Name>(type: N, record: Partial<Records[N]["record"]>): Promise<Records[N]["record"]>;
    /** Removes the records that a query selects, a few at a time. Returns their number. */
    removeAll<N extends Name, I extends keyof Records[N]["indexes"] = never>(
        type: N,
        query: Omit<Query<N, I>, "limit">,
    ): Promise<number>;
    count<N extends Name, I extends keyof Records[N]["indexes"] = never>(type: N, query?: Query<N, I>): Promise<number>;
    /** Counts the records for each value of the first `fields` of the index, by default of the first one. */
    countBy<N extends Name, I extends keyof Records[N]["indexes"] = never>(
        type: N,
        query: Query<N, I>,
        fields?: number,
    ): Promise<Array<[value: unknown, records: number]>>;
    /** Returns whether the record existed. */
    remove<N extends Name>(type: N, key: Records[N]["key"]): Promise<boolean>;
    query<N extends Name, I extends keyof Records[N]["indexes"] = never>(
        type: N,
        query?: Query<N, I>,
    ): Promise<Array<Records[N]["record"]>>;
    /**
     * Returns how far the copy has got with its last long fetch, for a progress bar: `done` of `total` writes, and their bytes.
     * `null` without `offline`, and if there was no such fetch.
     */
    syncProgress(): Promise<{ peer: string; done: number; total: number; bytes: number } | null>;
    /** Yields the records that a query selects, and again whenever they have changed. */
    live<N extends Name, I extends keyof Records[N]["indexes"] = never>(
        type: N,
        query?: Query<N, I>,
    ): AsyncGenerator<Array<Records[N]["record"]>, void, void>;
    /** Reports the current records, and then each change. With a cursor, continues after that change. */
    watch<N extends Name, I extends keyof Records[N]["indexes"] = never>(
        type: N,
        query?: Query<N, I>,
        after?: string | null,
    ): AsyncGenerator<Change<N> | Missed, void, void>;
    /** Replaces the token for all tabs, for example before it expires. The member uses the new one within a second. */
    setToken(token: string): Promise<void>;
    /** Replaces the shared invite for all tabs, before or after it has expired. This needs no connection. */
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
    liveScopes(): AsyncGenerator<ScopeStatus[], void, void>;
    /** Returns the refused writes to records of this type. The copy keeps each one until you dismiss it. */
    refusedWrites<N extends Name>(type: N): Promise<Array<RefusedWrite<N>>>;
    /** Yields the refused writes to records of this type, and again whenever they have changed. */
    liveRefusedWrites<N extends Name>(type: N): AsyncGenerator<Array<RefusedWrite<N>>, void, void>;
    /** Makes a refused write again, and dismisses it. This undoes what others have changed in the record since. */
    retryRefusedWrite(id: number): Promise<void>;
    dismissRefusedWrite(id: number): Promise<void>;
    /** Ends the calls and watches of this tab with an error. Other tabs continue. */
    close(): void;
}

export interface Options {
    /** The token of the application's own login. */
    token?: string;
    /**
     * The name of the database on this origin, `netabase` by default. All tabs with this name share one connection, and so the
     * invite and the token of one of them. Choose different names for different clusters and users.
     */
    name?: string;
    /**
     * Keeps a copy of the records with `consistency = "eventual"` in the browser. The page reads and writes them without a
     * connection, and exchanges them with the members later. Use the same value in all tabs. A cluster with `ClientRules` refuses
     * such a copy, unless it is `scoped`.
     */
    offline?: boolean;
    /**
     * Like `offline`, but the copy has only the scopes to which the page subscribes, and works with `ClientRules`. Records without a
     * scope need a connection. Give each user another `name`. The copy of a name is either scoped or not.
     */
    scoped?: boolean;
    /** Binds the copy to this user. A later `connect` with this `name` fails for another user, and for none. */
    user?: string;
    /**
     * Lets a `scoped` copy continue with the cluster of the invite, if that has a new id after a restore. This needs a connection.
     * The copy accepts any cluster, and uploads its writes there.
     */
    acceptRestoredCluster?: boolean;
}

/**
 * Connects to a cluster with an invite for a client. A function is called only if a new invite is needed, which is not the case
 * if the browser has a copy of the records. With `scoped`, pass a shared invite as a string: it replaces the previous one.
 */
export function connect(invite: string | (() => Promise<string>), options?: Options): Promise<Database>;

/** Deletes the copy with this `name`, also its unsent and refused writes, and closes its database in all tabs. Call it at a logout. */
export function eraseCopy(name?: string): Promise<void>;

