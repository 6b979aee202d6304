-- The table has what an object of tests/guests/signups has.
CREATE TABLE member (
  id bigint NOT NULL,
  constrained text,
  checked text
);

INSERT INTO member
SELECT id, 'user' || id || '@example.com' AS constrained, 'user' || id || '@example.com' AS checked
FROM generate_series(0, :existing - 1) AS id;

ALTER TABLE member ADD PRIMARY KEY (id);
CREATE UNIQUE INDEX by_constrained ON member (constrained);
CREATE INDEX by_checked ON member (checked);

CREATE FUNCTION address(first integer, second integer, existing integer)
RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT 'user' || (first % existing)::text
    || CASE WHEN second % 32 = 0 THEN '' ELSE '.' || second::text END || '@example.com'
$$;

-- Both functions return whether the address was free. An error would end the client of pgbench.
CREATE FUNCTION register_constrained(new_id bigint, email text)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO member (id, constrained) VALUES (new_id, email) ON CONFLICT (constrained) DO NOTHING;
  RETURN FOUND;
END $$;

CREATE FUNCTION register_checked(new_id bigint, email text)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF EXISTS (SELECT FROM member WHERE checked = email) THEN
    RETURN false;
  END IF;
  INSERT INTO member (id, checked) VALUES (new_id, email);
  RETURN true;
END $$;

ALTER DATABASE postgres SET default_transaction_isolation = 'serializable';
VACUUM ANALYZE member;
CHECKPOINT;
