"""The client's identity and node endpoints, from the same profile.toml that `tally` reads."""

import codecs
import os
import re
import stat
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Self

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils
from cryptography.hazmat.primitives.hashes import SHA256

from .errors import UsageError
from .intent_signer import IntentSigner, roster_form, with_low_s

_STRING_FIELDS = ("tenant", "client", "cluster", "ca", "cert", "key", "intent_key")


@dataclass(frozen=True)
class TlsFiles:
    """Absolute paths, whose symbolic links are followed at each read, because Kubernetes renews a secret through one."""

    ca: Path
    cert: Path
    key: Path

    def read(self) -> tuple[bytes, bytes, bytes]:
        return _read(self.ca), _read(self.cert), _read(self.key, is_secret=True)


@dataclass(frozen=True)
class Profile:
    """`ca`, `cert` and `key` are PEM. `intent_key` is the content of a file from `tally keyfile new`."""

    tenant: str
    client: str
    cluster: str
    endpoints: Sequence[str]
    ca: bytes = field(repr=False)
    cert: bytes = field(repr=False)
    key: bytes = field(repr=False)
    intent_key: bytes = field(default=b"", repr=False)
    intent_signer: IntentSigner | None = field(default=None, repr=False, kw_only=True)
    """Signs in place of `intent_key`."""
    tls_files: TlsFiles | None = field(default=None, repr=False, compare=False, kw_only=True)

    def __post_init__(self) -> None:
        for name in ("tenant", "client", "cluster"):
            if not re.fullmatch("[!-~]+", getattr(self, name)):
                raise UsageError(f"`{name}` must be an ASCII name from roster.toml")
        if not self.endpoints or not all(str(url).startswith("https://") for url in self.endpoints):
            raise UsageError('`endpoints` must be a list of URLs such as "https://127.0.0.1:7101"')
        if not self.intent_signer:
            self.sign(b"")

    @classmethod
    def load(cls, path: str | os.PathLike[str] | None = None, *, intent_signer: IntentSigner | None = None) -> Self:
        """Reads a profile. The path defaults to TALLY_PROFILE, then to client/profile.toml."""
        path = path or os.environ.get("TALLY_PROFILE")
        file = Path(path or "client/profile.toml")
        if not path and not os.path.exists(file):
            raise UsageError(f"cannot read {file}; set TALLY_PROFILE to the path of the client's profile")
        try:
            table = tomllib.loads(_read(file).decode("utf-8-sig"))
        except UnicodeDecodeError:
            raise UsageError(f"{file} is not UTF-8 text; save it as UTF-8") from None
        except tomllib.TOMLDecodeError as error:
            raise UsageError(f"{file} is not a profile: {error}") from None
        if unknown := sorted(table.keys() - {*_STRING_FIELDS, "endpoints"}):
            raise UsageError(f"{file}: unknown field `{unknown[0]}`")
        required = [name for name in _STRING_FIELDS if name != "intent_key" or not intent_signer]
        if missing := [name for name in required if not isinstance(table.get(name), str)]:
            raise UsageError(f"{file}: `{missing[0]}` is missing or is not a string")
        files = TlsFiles(*(file.absolute().parent / table[name] for name in ("ca", "cert", "key")))
        tls = files.read()
        intent_key = b"" if intent_signer else _read(file.parent / table["intent_key"], is_secret=True)
        endpoints = table["endpoints"] if isinstance(table.get("endpoints"), list) else []
        names = table["tenant"], table["client"], table["cluster"]
        return cls(*names, endpoints, *tls, intent_key, intent_signer=intent_signer, tls_files=files)

    @cached_property
    def key_id(self) -> str:
        """The public intent key, in roster format."""
        # A subclass may override `sign`, and have no key of its own.
        return self.intent_signer.key_id if self.intent_signer else self.sign(b"")[0]

    def sign(self, message: bytes) -> tuple[str, bytes]:
        """Signs with the intent key. Returns the public key in roster format and the signature."""
        if self.intent_signer:
            return self.key_id, self.intent_signer.sign(message)
        key = self._private_key()
        key_id = roster_form(key.public_key())
        if isinstance(key, ed25519.Ed25519PrivateKey):
            return key_id, key.sign(message)
        return key_id, with_low_s(*utils.decode_dss_signature(key.sign(message, ec.ECDSA(SHA256()))))

    async def sign_async(self, message: bytes) -> tuple[str, bytes]:
        """Like `sign`, but awaits an `IntentSigner`."""
        return (self.key_id, await self.intent_signer.sign_async(message)) if self.intent_signer else self.sign(message)

    def _private_key(self) -> ed25519.Ed25519PrivateKey | ec.EllipticCurvePrivateKey:
        line = re.fullmatch(rb"(?:\xef\xbb\xbf)?(ed25519|p256):([0-9a-fA-F]{64})\s*", self.intent_key)
        if not line:
            raise UsageError("`intent_key` must hold one line: `ed25519:` or `p256:` and 64 hex digits")
        seed = bytes.fromhex(line[2].decode())
        if line[1] == b"ed25519":
            return ed25519.Ed25519PrivateKey.from_private_bytes(seed)
        return ec.derive_private_key(int.from_bytes(seed), ec.SECP256R1())


def _read(path: Path, is_secret: bool = False) -> bytes:
    try:
        with path.open("rb") as file:
            status = os.fstat(file.fileno())
            mode = stat.S_IMODE(status.st_mode)
            # systemd credentials and Kubernetes secrets are owned by root, with mode 0440.
            is_private = mode in (0o400, 0o600) or (mode == 0o440 and status.st_uid == 0) or os.name != "posix"
            if is_secret and not is_private:
                raise UsageError(f"{path} holds a private key but has mode {mode:04o}; run: chmod 0400 {path}")
            return file.read().removeprefix(codecs.BOM_UTF8)
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror}") from None
