-- The table has what an object of the class `account` has.
CREATE TABLE account (
  id integer PRIMARY KEY,
  balance bigint NOT NULL CHECK (balance >= 0),
  transfers bigint NOT NULL
) WITH (fillfactor = 80); -- room for new versions of a row beside the old one

INSERT INTO account SELECT id, 1000000, 0 FROM generate_series(1, :accounts) AS id;

CREATE FUNCTION transfer(source integer, target integer, amount bigint)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
  remaining bigint;
BEGIN
  -- Each transfer locks the smaller id first.
  -- Otherwise two opposite transfers could wait for each other.
  IF target < source THEN
    UPDATE account SET balance = balance + amount, transfers = transfers + 1 WHERE id = target;
  END IF;
  -- STRICT fails if the table has fewer accounts than the measurement uses.
  -- Otherwise such transfers would write nothing.
  UPDATE account SET balance = balance - amount, transfers = transfers + 1 WHERE id = source
    RETURNING balance INTO STRICT remaining;
  IF target > source THEN
    UPDATE account SET balance = balance + amount, transfers = transfers + 1 WHERE id = target;
  END IF;
  RETURN remaining;
END $$;

VACUUM ANALYZE account;
CHECKPOINT;
