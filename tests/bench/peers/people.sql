-- The tables for searches, which tests/bench/comparisons/databases.sh fills.
CREATE EXTENSION unaccent;
CREATE TABLE people (id text, name text);

-- Makes a table with a full-text index of all people.
CREATE PROCEDURE index_people(target text) LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format('CREATE TABLE %I AS SELECT *, to_tsvector(''simple'', unaccent(name)) AS words FROM people', target);
    EXECUTE format('ALTER TABLE %I ADD PRIMARY KEY (id)', target);
    EXECUTE format('CREATE INDEX ON %I USING gin (words)', target);
    EXECUTE format('ANALYZE %I', target);
    TRUNCATE people;
END $$;
