"""The two rounds that make a presignature (section 8.4)."""

from checks import require
from curve import Q, add, multiply, times_g, total
from extension import COLUMN_LENGTH, EXTENSION_LENGTH, BobOts, extend_as_alice, extend_as_bob, extension_id
from multiplication import chi, multiply_as_alice, multiply_as_bob, read_product
from notation import Reader, Tape, bits, encode_point, encode_scalar, scalar, tagged_hash, u8, u64
from opening import OPENING_LENGTH, PeerState, Presignature, decode_opening, nonce_commitment
from pairing import Pairing
from session import SCHEME_NUMBER
from sharing import KeyShare, lagrange


class Presigning:
    """One signer. `pairings` has its pairing with each peer, by party index.

    `opens_at_once` is true in a session of the protocol `sign`, where round 2 carries the opening (section 8.5).
    """

    def __init__(
        self, sid: bytes, key: KeyShare, pairings: dict[int, Pairing], opens_at_once: bool, tape: Tape
    ) -> None:
        i = key.index
        self._sid = sid
        self._key = key
        self._pairings = pairings
        self._opens_at_once = opens_at_once
        self._peers = sorted(pairings)
        self._signers = sorted([i, *pairings])

        self._k, self._phi = (
            scalar(tagged_hash("ecdsa/nonce", tape.draw(32), encode_scalar(key.share), sid, u8(n))) for n in (0, 1)
        )
        self._salt = tape.draw(32)
        self._x: dict[int, int] = {}
        self._mask: dict[int, int] = {}
        for j in self._peers:
            self._x[j] = bits(tape.draw(COLUMN_LENGTH))
            self._mask[j] = tape.scalar()

        self._sk = lagrange(i, self._signers) * key.share
        for j in self._peers:
            zero_share = scalar(tagged_hash("ecdsa/zero-share", pairings[j].z, sid))
            self._sk = (self._sk + (zero_share if i < j else -zero_share)) % Q
        self._pk = times_g(self._sk)
        self._nonce_point = times_g(self._k)

        self._commitments = {i: nonce_commitment(sid, i, self._nonce_point, self._salt)}
        self._ots: dict[int, BobOts] = {}
        self._c: dict[int, list[int]] = {}
        self._openings: dict[int, bytes] = {}

    def round_1(self) -> dict[int, bytes]:
        i, bodies = self._key.index, {}
        for j in self._peers:
            pairing = self._pairings[j]
            x_id = extension_id(self._sid, pairing, bob=i, alice=j)
            extension, self._ots[j] = extend_as_bob(x_id, pairing, self._x[j])
            bodies[j] = pairing.id + self._commitments[i] + extension
        return bodies

    def round_2(self, bodies: dict[int, bytes]) -> dict[int, bytes]:
        replies = {}
        for j in self._peers:
            reader = Reader(bodies[j])
            pairing_id, self._commitments[j] = reader.take(32), reader.take(32)
            extension = reader.take(EXTENSION_LENGTH)
            reader.end()

            pairing = self._pairings[j]
            require(pairing_id == pairing.id, "PairingId")
            ots = extend_as_alice(extension_id(self._sid, pairing, bob=j, alice=self._key.index), pairing, extension)
            product, self._c[j] = multiply_as_alice(ots, (self._k, self._sk, self._mask[j]))
            gamma_u, gamma_v = map(times_g, self._c[j])
            psi = self._phi - chi(self._ots[j])

            self._openings[j] = encode_point(self._nonce_point) + self._salt + encode_point(gamma_u)
            replies[j] = product + encode_point(self._pk) + encode_point(gamma_v) + encode_scalar(psi)
            if self._opens_at_once:
                replies[j] += self._openings[j]
        return replies

    def finish(self, bodies: dict[int, bytes]) -> tuple[Presignature, dict[int, bytes]]:
        """Returns the presignature, and the unchecked openings that came with round 2, if any."""
        decoded, received_openings = {}, {}
        for j in self._peers:
            reader = Reader(bodies[j])
            decoded[j] = read_product(reader), reader.point(), reader.point(), reader.scalar()
            if self._opens_at_once:
                received_openings[j] = reader.take(OPENING_LENGTH)
                decode_opening(received_openings[j])  # Its encoding is checked now, and its contents after `KeySum`.
            reader.end()

        pks, big_phi, u, v, peers = [self._pk], self._phi, 0, 0, {}
        for j, (product, pk, gamma_v, psi) in decoded.items():
            c, d, chi_j = self._c[j], multiply_as_bob(self._ots[j], product), chi(self._ots[j])
            require(multiply(chi_j, pk) == add(times_g(d[1]), gamma_v), "KeyInput")
            pks.append(pk)
            big_phi += psi
            u += c[0] + d[0]
            v += c[1] + d[1]
            peers[j] = PeerState(self._commitments[j], chi_j, times_g(d[0]))
        require(total(pks) == self._key.public.public_key, "KeySum")

        commitments = b"".join(self._commitments[j] for j in self._signers)
        presignature = Presignature(
            sid=self._sid,
            index=self._key.index,
            signers=self._signers,
            binding=tagged_hash("presignature", u64(SCHEME_NUMBER), self._sid, u8(*self._signers), commitments),
            nonce_point=self._nonce_point,
            phi=self._phi,
            u=(self._k * big_phi + u) % Q,
            v=(self._sk * big_phi + v) % Q,
            openings=self._openings,
            peers=peers,
        )
        return presignature, received_openings
