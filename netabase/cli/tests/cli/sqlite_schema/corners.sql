-- Names that collide with Rust, with the types of the derive, or with each other.
CREATE TABLE api (id INTEGER PRIMARY KEY, line_1 TEXT UNIQUE, line1 TEXT UNIQUE, self, "2nd", "", "m²", "a`
} fn injected() {");
INSERT INTO api (id, self) VALUES (0, 1), (1, 2.5);
CREATE TABLE api_key (api TEXT PRIMARY KEY REFERENCES API ON DELETE CASCADE);
INSERT INTO api_key VALUES ('1');
CREATE TABLE option (type TEXT, "in" INT REFERENCES api_key, type_in INT UNIQUE, PRIMARY KEY ("in", type), UNIQUE (type, "in"));
INSERT INTO option VALUES ('a', 1, NULL);
CREATE TABLE "Größe" (id INTEGER PRIMARY KEY, "名前" TEXT COLLATE NOCASE UNIQUE);
CREATE INDEX exact ON "Größe" ("名前" COLLATE BINARY, "名前");
CREATE INDEX repeats_key ON "Größe" (id);
INSERT INTO "Größe" VALUES (-1, NULL), (1, NULL);

-- Constraints that Netabase would refuse for these rows.
CREATE TABLE role (
    name TEXT PRIMARY KEY, rowid TEXT,
    api INT REFERENCES api ON DELETE SET NULL, orphan INT REFERENCES api, line TEXT REFERENCES api (line1), gone INT REFERENCES dropped,
    UNIQUE (name, api)
);
INSERT INTO role (api, orphan) VALUES (1, 9), (1, 1);

-- A cycle without NULL, as in Sakila.
CREATE TABLE staff (id INTEGER PRIMARY KEY, store INT NOT NULL REFERENCES store);
CREATE TABLE store (id INTEGER PRIMARY KEY, manager INT NOT NULL REFERENCES staff);
INSERT INTO staff VALUES (1, 1);
INSERT INTO store VALUES (1, 1);

-- Values as frameworks write them, and values that contradict their columns.
CREATE TABLE log_2024 (
    django datetime, prisma DATETIME, rails boolean, born DATE, no_day DATE, zoned TIMESTAMP, price DECIMAL(5, 2), huge NUMERIC,
    infinite REAL, blank INT, latin TEXT, twice REAL AS (price * 2)
);
INSERT INTO log_2024 VALUES
    ('2024-02-29 12:00:00.123456', 1709208000123, 't', '1948-02-29', '1900-02-29', '2024-01-01 00:00:00+02:00', 0.99, 1e40, 9e999, '', CAST(x'e9' AS TEXT)),
    ('1962-02-18T00:00:00', '2024-02-29 12:00:00', 0, NULL, NULL, NULL, 3, 1, 1, 1, 'e');

-- Only the first one stores its texts.
CREATE VIRTUAL TABLE notes USING fts5 (body);
CREATE VIRTUAL TABLE api_search USING fts5 (line1, content = api);
INSERT INTO notes VALUES ('hello');

-- SQLite lists the first one as a shadow table of the second one.
CREATE TABLE page_content (id INTEGER PRIMARY KEY, body TEXT, author TEXT);
CREATE VIRTUAL TABLE page USING fts5 (body, content = 'page_content', content_rowid = 'id');
INSERT INTO page_content VALUES (1, 'hello', 'Ann');

-- Rules that differ, and texts in rules that must not become code.
CREATE TABLE zone (
    code TEXT COLLATE NOCASE PRIMARY KEY ON CONFLICT REPLACE,
    parent TEXT REFERENCES zone ON DELETE SET NULL CHECK (parent <> '"); }
fn injected() {'),
    pattern TEXT CHECK (pattern GLOB '*
fn injected() {'),
    map BLOB CHECK (length(map) < 100),
    opens DATE,
    closes DATE CHECK (opens <= closes)
);
CREATE UNIQUE INDEX by_prefix ON zone (substr(code, 1, 2));
CREATE UNIQUE INDEX current ON zone (pattern) WHERE closes > '2030';
CREATE UNIQUE INDEX maps ON zone (map, opens);
