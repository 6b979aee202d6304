// A guest in C without any library, so it follows the canonical ABI by hand: a string is its
// address and its length.

__attribute__((import_module("oprc:odgm/fields@0.1.2"), import_name("increment"))) long long
increment(const char *key, unsigned long key_bytes, long long by);

__attribute__((export_name("hit"))) long long hit(unsigned points) {
  return increment("score", 5, points);
}
