//! The OpenAPI 3.1 document, with routes of its own for each record type.

use axum::Json;
use axum::extract::NestedPath;
use axum::extract::rejection::NestedPathRejection;
use serde_json::{Map, Value, json};

use super::problem::{self, Problem};
use super::request::Call;
use super::write::IDEMPOTENCY_KEY_CHARS_MAX;
use crate::handle::{Caller, JsonType};
use crate::schema::{Components, RecordSchemas};

pub(super) async fn document(
    call: Call,
    base: Result<NestedPath, NestedPathRejection>,
) -> Result<Json<Value>, Problem> {
    let (mut components, mut paths) = (Components::new(own_schemas()), Map::new());
    let types = call.caller.types()?;
    for record_type in &types {
        let version = call.caller.version(&record_type.name)?;
        let schemas = components.add(version);
        paths.extend(routes_of(record_type, &schemas));
        paths.extend(totals_routes(record_type));
        paths.extend(record_type.eventual.then(|| move_route(&record_type.name, &schemas.key)));
        if version.has_merged_fields() {
            paths.extend(trash_routes(record_type, &schemas));
        }
    }
    let agreed: Vec<&str> = types.iter().filter(|known| !known.eventual).map(|known| &*known.name).collect();
    if !agreed.is_empty() {
        components.schemas["Operation"]["properties"]["type"]["enum"] = agreed.into();
        paths.insert("/transaction".into(), json!({"post": transaction()}));
    }
    Ok(Json(json!({
        "openapi": "3.1.0",
        "info": {"title": "Netabase", "version": "1"},
        "servers": [server(base.as_ref().map_or("/", NestedPath::as_str))],
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "schemas": components.schemas,
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer"},
                "token_in_query": {"type": "apiKey", "in": "query", "name": "access_token"},
            },
        },
    })))
}

/// A pattern such as `/shops/{tenant}` is no URL. The document then names its own folder, which has the value.
fn server(pattern: &str) -> Value {
    json!({"url": if pattern.contains('{') { "." } else { pattern }})
}

fn own_schemas() -> Map<String, Value> {
    let mut problem = Components::object([
        ("title", typed("string")),
        ("status", typed("integer")),
        ("detail", typed("string")),
        ("code", typed("string")),
        ("may_have_happened", typed("boolean")),
    ]);
    problem["properties"]["operation"] = typed("integer");
    let mut operation = Components::object([
        ("op", json!({"type": "string", "enum": ["check", "put", "patch", "create", "remove"]})),
        ("type", typed("string")),
        ("key", json!({"description": "For `check`, `patch` and `remove`"})),
        ("record", json!({"description": "For `put` and `create`, and the merge patch for `patch`"})),
        ("if_match", typed(["string", "null"])),
        ("if_none_match", typed(["string", "null"])),
    ]);
    operation["required"] = json!(["op", "type"]);
    Map::from_iter([("Problem".into(), problem), ("Operation".into(), operation)])
}

fn routes_of(
    record_type: &JsonType,
    RecordSchemas { record, new_record, key }: &RecordSchemas,
) -> [(String, Value); 4] {
    let name = &record_type.name;
    let route = |verb: &str, summary| Route::new(format!("{verb}_{name}"), name, summary);
    let selecting = |verb, summary| route(verb, summary).with(selection(record_type)).with([stale()]);
    let agreed = |headers: Vec<Value>| headers.into_iter().filter(|_| !record_type.eventual);
    let in_path = [key_in_path(key)];
    let if_none_match = || header("If-None-Match", "`*`, or the ETag that the record must not have");
    let conditions =
        || vec![header("If-Match", "`*`, or the ETag that the record must have"), if_none_match(), idempotency_key()];
    let entry = Components::object([("key", key.clone()), ("version", typed("integer")), ("record", record.clone())]);
    let page = Components::object([("records", array(entry)), ("next", typed(["string", "null"]))]);

    let list = selecting("list", "Read a page of a query").returns_json("200", page).with(order());
    let list = list
        .with(window("Leave out this many records of the first page", "100 by default. A page has at most 256 records"))
        .with([parameter("query", "page", typed("string"), "The `next` of the page before")]);
    let create = route("create", "Store a new record").with(agreed(vec![idempotency_key()])).takes(new_record);
    let get = route("get", "Read a record").with(in_path.clone()).with([if_none_match(), stale()]);
    let put = route("put", "Store a record").with(in_path.clone()).with(agreed(conditions())).takes(record);
    let patch = route("patch", "Change some fields of a record").with(in_path.clone()).with(agreed(conditions()));
    let patch = patch.takes_patch();
    let remove = route("remove", "Remove a record").with(in_path).with(agreed(conditions()));
    let count = selecting("count", "Count the records of a query");
    let watch = selecting("watch", "Receive the events `record`, `ready`, `change`, `quiet` and `problem`").with([
        parameter("query", "current", typed("boolean"), "Begin with the current records"),
        parameter("query", "access_token", typed("string"), "The token, for a client that cannot send a header"),
        header("Last-Event-ID", "Continue after this event"),
    ]);
    let events =
        json!({"description": "Server-sent events", "content": {"text/event-stream": {"schema": typed("string")}}});
    [
        (format!("/records/{name}"), json!({"get": list.0, "post": create.returns_json("201", written(key)).0})),
        (
            format!("/records/{name}/{{key}}"),
            json!({
                "get": get.returns_json("200", record.clone()).with_etag().returns("304", json!({"description": "Unchanged"})).0,
                "put": put.returns_json("200", written(key)).0,
                "patch": patch.returns_json("200", written(key)).0,
                "delete": remove.returns("204", json!({"description": "There is no such record any more"})).0,
            }),
        ),
        (
            format!("/count/{name}"),
            json!({"get": count.returns_json("200", Components::object([("count", typed("integer"))])).0}),
        ),
        (format!("/watch/{name}"), json!({"get": watch.with_token_in_query().returns("200", events).0})),
    ]
}

fn key_in_path(key: &Value) -> Value {
    let spelled = if *key == json!({}) { typed("string") } else { key.clone() };
    let description =
        "7, Paris, or a JSON array if it has several fields. Write a text that begins with a quote as a JSON string";
    parameter("path", "key", spelled, description)
}

fn move_route(name: &str, key: &Value) -> (String, Value) {
    let route = Route::new(format!("move_{name}"), name, "Give a record the key that a patch sets")
        .with([key_in_path(key)])
        .takes_patch()
        .returns("204", json!({"description": "The record has its new key"}));
    (format!("/move/{name}/{{key}}"), json!({"post": route.0}))
}

fn trash_routes(record_type: &JsonType, RecordSchemas { record, key, .. }: &RecordSchemas) -> [(String, Value); 2] {
    let name = &record_type.name;
    let entry =
        Components::object([("key", key.clone()), ("record", record.clone()), ("removed_at", typed("integer"))]);
    let page = Components::object([("records", array(entry)), ("next", typed(["string", "null"]))]);

    let list = Route::new(format!("trash_{name}"), name, "Read a page of the removed records that can be restored")
        .with(selection(record_type))
        .with([parameter("query", "page", typed("string"), "The `next` of the page before")])
        .returns_json("200", page);
    let restore = Route::new(format!("restore_{name}"), name, "Restore a record from the trash")
        .with([key_in_path(key)])
        .returns("204", json!({"description": "The record is back"}));
    [(format!("/trash/{name}"), json!({"get": list.0})), (format!("/trash/{name}/{{key}}"), json!({"post": restore.0}))]
}

/// A type without indexes and filters has none.
fn totals_routes(record_type: &JsonType) -> Vec<(String, Value)> {
    let Some(indexes) = index_names(record_type) else { return Vec::new() };
    let name = &record_type.name;
    let required = |name, description| {
        let mut index = parameter("query", name, indexes.clone(), description);
        index["required"] = true.into();
        index
    };
    let route = |verb: &str, summary| {
        let of = required("of", "The index or filter with the values");
        Route::new(format!("{verb}_{name}"), name, summary).with([of, stale()]).with(selection(record_type))
    };

    let end = json!({"description": "`null` if no record has a value"});
    let totals = Components::object([
        ("count", typed("integer")),
        ("values", typed("integer")),
        ("sum", json!({"description": "`null` unless the values are numbers"})),
        ("min", end.clone()),
        ("max", end),
    ]);
    let value = json!({"description": "`null` for the records without a value"});
    let group = Components::object([("value", value), ("totals", totals.clone())]);

    let of_all = route("total", "Read the count, sum, minimum and maximum of a field")
        .with(order())
        .with(window("Leave out this many records", "Only this many records count"))
        .returns_json("200", totals);
    let group_orders = json!({"type": "string", "enum": ["count", "sum", "min", "max"]});
    let of_groups = route("group", "Read the totals for each value of another field")
        .with([required("by", "The index or filter with the groups")])
        .with([parameter("query", "order_groups_by", group_orders, "Sort by this total, and then by the value")])
        .with(window("Leave out this many groups", "Return at most this many groups"))
        .returns_json("200", Components::object([("groups", array(group))]));
    vec![
        (format!("/totals/{name}"), json!({"get": of_all.0})),
        (format!("/totals_by/{name}"), json!({"get": of_groups.0})),
    ]
}

fn transaction() -> Value {
    let mut operations = array(Components::reference("Operation"));
    operations["minItems"] = 1.into();
    operations["maxItems"] = Caller::OPERATIONS_MAX.into();
    let route = Route::new("transaction".into(), "transaction", "Check and write several records: all, or none");
    let route = route.with([idempotency_key()]).takes(&Components::object([("operations", operations)]));
    route.returns_json("200", Components::object([("results", array(written(&json!({}))))])).0
}

fn selection(record_type: &JsonType) -> Vec<Value> {
    let text = |name, description| parameter("query", name, typed("string"), description);
    let mut parameters = vec![
        text("equals", "Only this value, these first fields of several, or these words"),
        text("starts_with", "Only values that begin with this text"),
        text("from", "Only this value and greater ones"),
        text("above", "Only greater values"),
        text("below", "Only smaller values"),
        text("through", "Only this value and smaller ones"),
        text("leading", "Only these first fields. The other parameters then apply to the next field"),
    ];
    let index = |names| parameter("query", "index", names, "Select and sort by this, not by the key");
    parameters.extend(index_names(record_type).map(index));

    let conditions = "Conditions on indexes and filters: NAME=VALUE, also with !=, <, <=, > and >=. Or any condition \
                      as a JSON object, with `or`, `any_of`, `matching` or `referred_by`";
    parameters.push(parameter("query", "where", array(typed("string")), conditions));
    parameters
}

/// Returns the schema for the name of an index or a filter, if there is one.
fn index_names(record_type: &JsonType) -> Option<Value> {
    let names: Vec<&str> = record_type.indexes.iter().chain(&record_type.filters).map(|index| &*index.name).collect();
    (!names.is_empty()).then(|| json!({"type": "string", "enum": names}))
}

fn order() -> [Value; 2] {
    [
        parameter("query", "order_by", typed("string"), "Sort by this index or filter instead"),
        parameter(
            "query",
            "then_by",
            typed("string"),
            "Sort equal records by these, descending after a `-`: due,-stars",
        ),
    ]
}

/// Takes the descriptions of two of the parameters.
fn window(offset: &str, limit: &str) -> [Value; 3] {
    [
        parameter("query", "offset", json!({"type": "integer", "minimum": 0}), offset),
        parameter("query", "reverse", typed("boolean"), "Begin with the greatest value"),
        parameter("query", "limit", json!({"type": "integer", "minimum": 1}), limit),
    ]
}

/// An operation in the words of OpenAPI: one method of one path.
struct Route(Value);

impl Route {
    fn new(id: String, tag: &str, summary: &str) -> Route {
        let content = json!({problem::MEDIA_TYPE: {"schema": Components::reference("Problem")}});
        let responses = json!({"default": {"description": "A problem", "content": content}});
        Route(json!({"operationId": id, "tags": [tag], "summary": summary, "parameters": [], "responses": responses}))
    }

    fn with(mut self, parameters: impl IntoIterator<Item = Value>) -> Route {
        self.0["parameters"].as_array_mut().expect("`new` has made it an array").extend(parameters);
        self
    }

    fn takes(mut self, schema: &Value) -> Route {
        self.0["requestBody"] = json!({"required": true, "content": {"application/json": {"schema": schema}}});
        self
    }

    fn takes_patch(self) -> Route {
        let schema = json!({"type": "object", "description": "A JSON merge patch (RFC 7396)"});
        let mut route = self.takes(&schema);
        route.0["requestBody"]["content"]["application/merge-patch+json"] = json!({"schema": schema});
        route
    }

    fn with_token_in_query(mut self) -> Route {
        self.0["security"] = json!([{"token": []}, {"token_in_query": []}]);
        self
    }

    fn returns_json(self, status: &str, schema: Value) -> Route {
        self.returns(status, json!({"description": "Done", "content": {"application/json": {"schema": schema}}}))
    }

    fn with_etag(mut self) -> Route {
        self.0["responses"]["200"]["headers"] = json!({"ETag": {"required": true, "schema": typed("string")}});
        self
    }

    fn returns(mut self, status: &str, response: Value) -> Route {
        self.0["responses"][status] = response;
        self
    }
}

fn parameter(place: &str, name: &str, schema: Value, description: &str) -> Value {
    json!({"in": place, "name": name, "required": place == "path", "schema": schema, "description": description})
}

fn header(name: &str, description: &str) -> Value {
    parameter("header", name, typed("string"), description)
}

fn idempotency_key() -> Value {
    let schema = json!({"type": "string", "minLength": 1, "maxLength": IDEMPOTENCY_KEY_CHARS_MAX});
    parameter(
        "header",
        "Idempotency-Key",
        schema,
        "A UUID. The write happens once, however often it is sent. A request that has failed can succeed later",
    )
}

fn stale() -> Value {
    parameter(
        "query",
        "stale",
        typed("boolean"),
        "Do not wait for the newest writes. This also works without a majority",
    )
}

fn written(key: &Value) -> Value {
    Components::object([("key", key.clone()), ("etag", typed(["string", "null"]))])
}

fn typed(name: impl serde::Serialize) -> Value {
    json!({"type": name})
}

fn array(items: Value) -> Value {
    json!({"type": "array", "items": items})
}
