-- The tables have what the objects of the class in tests/bench/width have.
CREATE TABLE items (
  id text PRIMARY KEY,
  count bigint NOT NULL,
  status text NOT NULL,
  cents bigint NOT NULL
);
CREATE INDEX ON items (status, cents, id);

CREATE TABLE entries (
  item text NOT NULL,
  id text NOT NULL,
  title text NOT NULL,
  done boolean NOT NULL,
  rank integer NOT NULL,
  PRIMARY KEY (item, id)
);
