-- Each rule here has an exact counterpart for the values of `random_rows.rs`.
CREATE TABLE owner (
    id INTEGER PRIMARY KEY,
    email TEXT NOT NULL,
    tenant INT,
    nick TEXT COLLATE NOCASE,
    UNIQUE (tenant, nick)
);
CREATE UNIQUE INDEX owner_email ON owner (lower("email") DESC);

CREATE TABLE tag (
    name TEXT NOT NULL COLLATE NOCASE PRIMARY KEY,
    code TEXT COLLATE RTRIM UNIQUE,
    label TEXT COLLATE NOCASE UNIQUE,
    rank INT
);
CREATE UNIQUE INDEX tag_rank ON tag (rank) WHERE rank IS NOT NULL;
INSERT INTO tag (name, label) VALUES ('a', 'Été'), ('b', 'été');

CREATE TABLE item (
    id INTEGER PRIMARY KEY,
    owner INT REFERENCES owner ON DELETE SET NULL,
    parent INT REFERENCES item ON DELETE CASCADE,
    slot INT,
    is_open BOOLEAN NOT NULL,
    UNIQUE (owner, slot)
);
CREATE UNIQUE INDEX open_slot ON item (slot) WHERE is_open AND (parent > 1 OR parent IS NULL);

CREATE TABLE line (
    item INT REFERENCES item ON DELETE CASCADE,
    number INT,
    buyer INT UNIQUE REFERENCES owner,
    PRIMARY KEY (item, number)
) WITHOUT ROWID;

CREATE TABLE offer (
    id INTEGER PRIMARY KEY,
    low INT CHECK (-1 <= low), -- CHECK (low = 7)
    high INT,
    price DECIMAL(5, 2) CHECK (price BETWEEN 0.5 AND 10),
    weight REAL,
    state TEXT COLLATE NOCASE CHECK ([state] IN ('New', 'it''s', "sold")),
    type TEXT NOT NULL DEFAULT 'CHECK (0)' CHECK (length(trim(type)) < 3 AND upper(type) <> 'X'),
    CONSTRAINT ordered CHECK (low < high /* or light */ OR NOT (weight > 0.5 AND state != 'NEW')),
    CHECK (weight NOT NULL OR id NOT IN (1, 2))
);
