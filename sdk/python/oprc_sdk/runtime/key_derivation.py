"""The functions of `hashlib` that CPython takes from OpenSSL, which a component lacks.

The host computes them. Digests and HMAC are compiled into the interpreter.
"""

from typing import Any

from .. import host

# What OpenSSL allows if `maxmem` is 0.
_SCRYPT_BYTES_DEFAULT = 32 << 20


def adapt(hashlib: Any) -> None:
    hashlib.pbkdf2_hmac = pbkdf2_hmac
    hashlib.scrypt = scrypt
    hashlib.__all__ += ("pbkdf2_hmac",)


def pbkdf2_hmac(
    hash_name: str, password: bytes, salt: bytes, iterations: int, dklen: int | None = None
) -> bytes:
    """PBKDF2 of RFC 8018. By default, the key is as long as the digest."""
    import hashlib

    digest = hashlib.new(hash_name.lower().replace("sha-", "sha").replace("-", "_"))
    length = digest.digest_size if dklen is None else dklen
    _check_counts(iterations=iterations, dklen=length)

    name = digest.name.replace("_", "-")
    return _derive("pbkdf2", name, _bytes(password), _bytes(salt), iterations, length)


def scrypt(
    password: bytes, *, salt: bytes, n: int, r: int, p: int, maxmem: int = 0, dklen: int = 64
) -> bytes:
    """scrypt of RFC 7914, within `maxmem` bytes."""
    _check_counts(n=n, r=r, p=p, dklen=dklen)
    needed = 128 * r * (n + p + 2)
    if needed > (maxmem or _SCRYPT_BYTES_DEFAULT):
        raise ValueError(f"scrypt needs {needed} bytes for these parameters; raise maxmem")

    return _derive("scrypt", _bytes(password), _bytes(salt), n, r, p, dklen)


def _bytes(data: bytes) -> bytes:
    """Unlike `bytes`, this refuses a number."""
    return memoryview(data).tobytes()


def _check_counts(**counts: int) -> None:
    for name, count in counts.items():
        if not isinstance(count, int):
            raise TypeError(f"{name} must be an integer, not {type(count).__name__}")
        if not 0 < count < 2**31:
            raise ValueError(f"{name} must be from 1 to 2**31 - 1, not {count}")


def _derive(function: str, *arguments: object) -> bytes:
    imports = host.imports()
    derive = getattr(imports.crypto, function)
    try:
        return bytes(derive(*arguments))
    except imports.Err as error:
        raise ValueError(f"{function}: {error.value.message}") from None
