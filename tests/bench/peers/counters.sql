-- The tables have what the objects of the classes `Indexed` and `Plain` have.
CREATE TABLE plain (
  id integer PRIMARY KEY,
  version bigint NOT NULL,
  status text NOT NULL,
  count bigint NOT NULL
) WITH (fillfactor = 80); -- room for new versions of a row beside the old one

CREATE TABLE indexed (LIKE plain INCLUDING ALL) WITH (fillfactor = 80);

INSERT INTO plain SELECT id, 1, 'open', id FROM generate_series(0, :written - 1) AS id;
INSERT INTO indexed SELECT id, 1, 'open', id FROM generate_series(0, :objects - 1) AS id;
CREATE INDEX by_status ON indexed (status, count);

VACUUM ANALYZE plain, indexed;
CHECKPOINT;
