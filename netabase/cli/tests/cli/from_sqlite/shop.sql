PRAGMA foreign_keys = OFF;

-- This table comes before those that it refers to. Its key has another order than its columns.
CREATE TABLE "Order Details" (
    "Line No" INTEGER NOT NULL,
    "order" INTEGER NOT NULL REFERENCES "Order" ON DELETE CASCADE,
    "Unit Price" NUMERIC(10, 2) NOT NULL CHECK ("Unit Price" >= 0),
    weight REAL,
    PRIMARY KEY ("order", "Line No")
) WITHOUT ROWID;
INSERT INTO "Order Details" VALUES (1, 7, 0.99, 0.1 + 0.2), (2, 7, 20, NULL), (1, 40, 12345678.91, -1e300);

CREATE TABLE "Order" (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    seller INTEGER REFERENCES employee ON DELETE SET NULL,
    type TEXT,
    placed DATETIME NOT NULL,
    paid BOOLEAN NOT NULL
);
CREATE INDEX order_type ON "Order" (type);
CREATE UNIQUE INDEX one_unpaid_order ON "Order" (seller) WHERE NOT paid;
INSERT INTO "Order" VALUES
    (7, 1, '', '2024-02-29 23:59:59', 1),
    (8, 1, NULL, '1969-12-31 00:00:00', 0),
    (40, NULL, 'NULL', '2025-01-02T03:04:05.678', 1);

-- Employee 1 refers to a later row, and employee 3 to itself. Employee 3 and its department refer to each other.
CREATE TABLE employee (
    id INTEGER PRIMARY KEY,
    name TEXT NOT NULL UNIQUE,
    boss INTEGER REFERENCES employee (id),
    department TEXT NOT NULL REFERENCES department (code),
    born DATE,
    photo BLOB
);
INSERT INTO employee VALUES
    (1, ' Zoë "Z",' || char(10) || '李 ', 2, '007', '1815-12-10', x'00ff80'),
    (2, '''=1+1', 3, '7', NULL, x''),
    (3, '+49 30 123', 3, '007', '2000-02-29', NULL);

CREATE TABLE department (code TEXT PRIMARY KEY, head INTEGER REFERENCES employee);
INSERT INTO department VALUES ('007', 3), ('7', NULL);

-- This table has no key, two equal rows, and a column of mixed types.
CREATE TABLE log (self INTEGER NOT NULL, value);
INSERT INTO log VALUES
    (0, 'twice'), (0, 'twice'), (9223372036854775807, 9007199254740993), (-9223372036854775808, 2.5), (1, NULL);

-- These names must neither hide a type of Rust nor become code.
CREATE TABLE option (id INTEGER PRIMARY KEY, "2nd ""choice"" */ }
fn" TEXT);
INSERT INTO option VALUES (-1, 'kept');

CREATE VIEW paid_orders AS SELECT * FROM "Order" WHERE paid;
CREATE TRIGGER log_removal AFTER DELETE ON "Order" BEGIN INSERT INTO log VALUES (old.id, 'removed'); END;
