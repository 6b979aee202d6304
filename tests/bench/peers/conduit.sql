-- The tables of Conduit. tests/bench/conduit/data.py writes their rows into the current folder.
CREATE TABLE account (
  id uuid PRIMARY KEY,
  email text NOT NULL UNIQUE,
  username text NOT NULL UNIQUE,
  bio text,
  image text,
  password_hash text NOT NULL,
  password_version integer NOT NULL
);

CREATE TABLE session (
  id text PRIMARY KEY,
  account uuid NOT NULL,
  password_version integer NOT NULL
);

CREATE TABLE follow (follower uuid, author uuid, PRIMARY KEY (follower, author));

CREATE TABLE article (
  id uuid PRIMARY KEY,
  slug text NOT NULL UNIQUE,
  title text NOT NULL,
  description text NOT NULL,
  body text NOT NULL,
  tags text[] NOT NULL,
  author uuid NOT NULL,
  created_at timestamptz NOT NULL,
  updated_at timestamptz NOT NULL
);

CREATE TABLE favorite (account uuid, article uuid, PRIMARY KEY (account, article));

\copy account FROM account.csv CSV
\copy session FROM session.csv CSV
\copy follow FROM follow.csv CSV
\copy article FROM article.csv CSV
\copy favorite FROM favorite.csv CSV

-- With the id in these indexes, a query skips and sorts articles without reading their rows.
CREATE INDEX ON article (created_at DESC) INCLUDE (id);
CREATE INDEX ON article (author, created_at DESC) INCLUDE (id);
CREATE INDEX ON article USING gin (tags);
CREATE INDEX ON favorite (article);

VACUUM ANALYZE;
