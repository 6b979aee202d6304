# Rules for `make proto-check`.
version: v2
lint:
  use: [STANDARD, COMMENTS]
breaking:
  use: [FILE]
